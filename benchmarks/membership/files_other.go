//go:build !unix

package membership

// filesFor does nothing, because this platform has no limit on open files.
func filesFor(int) error { return nil }
