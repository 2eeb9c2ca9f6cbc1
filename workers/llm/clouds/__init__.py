"""Amazon Bedrock, Google Vertex AI and Microsoft Foundry: their addresses, formats and credentials.

`cloud` holds a user's choice. `routes` converts requests, and `event_stream` converts Bedrock's replies.
`credentials` renews the credentials that `print_credentials` finds.
"""
