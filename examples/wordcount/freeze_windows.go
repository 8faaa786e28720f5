package main

import "os"

// freeze does nothing, because Windows has no SIGSTOP.
func freeze(*os.Process, bool) error { return nil }
