// Package embedded runs nats-server with JetStream inside your process: in memory for development and tests, on disk
// for a single-process service, or as one server of a replicated cluster of three or five.
//
// A minimal program:
//
//	srv, err := embedded.Start(ctx, embedded.Config{})
//	if err != nil {
//		log.Fatal(err)
//	}
//	defer srv.Close()
//	js, err := jetstream.New(srv.Conn())
//
// With [DialOrStart], an environment variable decides whether a service embeds NATS or connects to an external server:
//
//	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), embedded.Config{Dir: "data"})
//
// [ConfigFromEnv] reads a whole Config from the environment.
//
// Package [github.com/catga/catga-go/embedded/admin] backs up embedded servers and replaces lost ones. Package
// [github.com/catga/catga-go/embedded/failover] sets the election timeout for a whole process.
//
// # Guarantees
//
//  1. Start returns once JetStream accepts writes. A failed Start leaks no goroutine, listener or lock. If it is
//     canceled while the server recovers its directory, it releases them only when the recovery has finished.
//  2. With Config.Dir, every write is synced to disk before it is acknowledged, unless Config.SyncEvery is set. Without
//     Config.Dir, all data is in memory and is lost when the server stops.
//  3. Only one server can use a directory at a time. A second one, in any process on the machine, gets ErrDirLocked.
//     The operating system releases the lock when the process exits or crashes.
//  4. A directory is bound to its server name and its mode (standalone or clustered), because a server in the other
//     mode would delete the streams in it. Cluster.Grow converts a standalone directory, and loses nothing in a crash.
//  5. Close may be called at any time, repeatedly and concurrently. When it returns nil, the server's goroutines have
//     exited, its connections are closed and the directory is unlocked.
//  6. The server installs no signal handlers and never exits the process. If it fails, Done is closed and Err returns
//     the cause.
//
// # Failures
//
// An acknowledged message survives a crash of the process. It also survives a power loss unless SyncEvery is set.
//
// A server that has reached Config.MaxStore or Config.MaxMemory rejects writes until space is freed. If the disk fills
// up before MaxStore is reached, or fails, nats-server stops writing until it restarts. The server then waits until the
// disk accepts writes again before it stops and closes Done, so that a supervisor restarts the process only once. Leave
// MaxStore at its default if other programs share the disk.
//
// A clustered server whose disk has hung for about 4 s disconnects its peers and network clients until the write returns, but
// only while the other servers form a majority that can write. Done stays open.
//
// Start verifies the stored data. A clustered server sets a damaged stream aside and copies it from its peers. If no
// other server can replace it, Start changes nothing and returns ErrDamaged: see Config.AcceptLoss. The same applies
// if the whole store is gone from a directory that has been in use.
//
// With Config.RestoreFrom, a server or cluster that has lost all its data restores the newest backup by itself.
//
// A cluster has a random identity, and its servers refuse those of another cluster with the same name and secret.
//
// # Profiler
//
// nats-server imports net/http/pprof and expvar, so [net/http.DefaultServeMux] exposes the profiler, the command line
// and the memory statistics of the process. This package cannot remove those handlers without also removing the ones
// that your program imports deliberately. Serve your own ServeMux on ports that others can reach.
//
// # Tests with fake time
//
// A server without Dir and Addr works in a testing/synctest bubble. Call ats.Register (from nats-server's package
// server/ats) in TestMain. Otherwise the server's clock goroutine starts in the first bubble and stops with it.
package embedded

// Where things are:
//
//   - phases.go says what Start does, in which order, and when it gives up. start.go runs those phases, and member.go
//     observes the server that they launch.
//   - server.go, dial.go and system.go hold the rest of the API. config.go, cluster.go and users.go validate the
//     configuration, and hazards.go adds what only a server refuses. env.go reads it from the environment, and options.go
//     translates it for nats-server.
//   - election.go chooses the election timeout of a clustered server.
//   - role.go decides whether a copy of the program runs a server, and client.go connects one that does not.
//   - internal/instance runs one nats-server, and internal/datadir manages its directory.
//   - internal/integrity checks and repairs the store, and watches it while the server runs.
//   - internal/staging fills a directory with the data of a standalone server or of a backup.
//   - internal/peering keeps the identity of the cluster and the names of its servers, and explains why one is missing.
//   - internal/natsimpl holds everything that knows the private files, texts or variables of nats-server.
