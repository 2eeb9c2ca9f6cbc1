"""Records as bytes: the Avro codec, the rules that a decoded record must fulfil, the schema registry."""
