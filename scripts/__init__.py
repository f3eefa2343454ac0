"""The Python programs behind `./x`. They run as modules, from the root of the repository."""
