// Package admin provides the operator tasks for embedded servers: backing up and restoring streams, raising their
// replica count, and removing lost servers from a cluster.
//
// [Backup], [Restore] and [Replicate] also work with an external server from embedded.DialOrStart. [Peers], [Remove]
// and [ForceQuorum] need a clustered server that is embedded in this process, or dialed with an operator's credentials.
//
// # Where things are
//
//   - backup.go has Backup and Restore, which package embedded/internal/backup implements. periodic.go has BackupEvery.
//   - replicate.go has Replicate.
//   - peers.go has Peers, Remove and ForceQuorum.
//   - replicas.go checks whether all replicas have caught up.
//   - request.go sends and retries requests to the JetStream API.
package admin
