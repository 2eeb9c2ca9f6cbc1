"""The model APIs: requests to OpenAI, Anthropic and compatible servers, their replies and their errors."""
