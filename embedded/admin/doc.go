// Package admin provides the operator tasks for embedded servers: backing up and restoring streams, raising their
// replica count, and removing lost servers from a cluster.
//
// [Backup], [Restore] and [Replicate] also work with an external server from embedded.DialOrStart. [Peers], [Remove]
// and [ForceQuorum] need a clustered server that is embedded in this process, or dialed with an operator's credentials.
package admin

// Where things are:
//
//   - backup.go has Backup, restore.go has Restore and CheckBackup, and periodic.go has BackupEvery. The packages
//     embedded/internal/backup and embedded/internal/restore implement them.
//   - replicate.go has Replicate.
//   - peers.go has Peers, Remove and ForceQuorum.
//   - replicas.go checks whether all replicas have caught up.
//   - request.go sends and retries requests to the JetStream API.
