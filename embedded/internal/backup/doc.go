// Package backup writes a consistent backup of running clusters, and finds, checks and restores it.
//
// The server's snapshots do not suffice. Each is from another time, while messages move between the streams, and each
// omits what is replaced while it is read. A backup therefore works like the live migration of a virtual machine:
//
//  1. It takes a snapshot of each stream while the nodes run (backup.go).
//  2. It catches up on the messages that were added (copy.go) and removed (removed.go) since then.
//  3. It reads the positions of the consumers, has the nodes hold their writes, and catches up once more (cut.go).
//  4. It merges the changes into the snapshots (merge.go).
//
// The result is a consistent cut: the state that a crash of all nodes at the start of the hold could have left. Every
// feature already recovers from that, so this package knows nothing about jobs, retries or checkpoints.
package backup

// manifest.go lists the streams of a backup, and lineage.go derives its lineage. stored.go reads and checks one backup,
// catalog.go lists those at a path, choose.go picks one, and restore.go passes it to package restore. rotation.go manages a
// directory of periodic backups.
