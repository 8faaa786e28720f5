// Package releasetest helps tests compare the working tree with past releases. Only tests import it.
//
// # Where things are
//
// build.go checks out a release from the git history and builds programs against it, and cache.go keeps them
// between runs. golden.go checks that the working tree still has everything that a golden file lists. workload.go and
// sagas.go fill a cluster for the tests that record those files.
package releasetest
