# Streams.
