"""`./x package`: builds the binary that people install, packs it, and checks the packages."""
