"""The bus that production runs on."""
