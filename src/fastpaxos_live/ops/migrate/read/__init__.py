"""The sources of `import`: each module yields the keys of one kind of source, and counts those that it leaves out."""
