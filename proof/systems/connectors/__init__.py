"""The connectors and converters against real databases and stores."""
