"""The sources of `import`: each module yields the strings of one kind of source, and counts its other keys."""
