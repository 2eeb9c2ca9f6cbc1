"""Amazon Bedrock, Google Vertex AI and Microsoft Foundry: their addresses, formats and credentials."""
