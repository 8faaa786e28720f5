package datadir

// Peek returns the marker of a directory without creating or locking it. It is the zero value if no server has used the directory.
func Peek(path string) (Marker, error) { return (&Dir{Path: path}).identify() }
