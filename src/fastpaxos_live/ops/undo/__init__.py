"""Undoes a mistake in a serving cell: finds large deletions, and brings keys back as they were."""
