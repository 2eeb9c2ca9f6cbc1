"""The model APIs: requests to OpenAI, Anthropic and compatible servers, their replies and their errors.

`openai_provider` and `anthropic_provider` build requests, `exchange` sends them, and `replies` assembles the
replies. `http_errors` and `dialect` interpret errors. `servers` chooses the address and the credentials.
"""
