"""Who gets which push: subscriptions, keyspace events and invalidations. `hub.py` joins them."""
