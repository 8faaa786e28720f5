// Package jobspace manages the capacity of the bucket of jobs, so that accepted jobs always finish and finished jobs
// never block new ones.
//
// The record of a new job holds its input, or else padding, which a small outcome can replace. So the size of the bucket
// already includes what its backlog will need. Everything else follows from that size, as a share of the limit:
//
//	from 12.5 %  the inputs of successful jobs and of a long backlog are not kept
//	from 90.6 %  large finished jobs are shrunk to their IDs, and then the oldest are removed, down to 87.5 %
//	from 96.9 %  new jobs are refused; the rest is for steps and larger outcomes
//
// A bucket that has started below its default size grows before it is 87.5 % full, and keeps inputs as if it had grown.
//
// If NATS refuses a write of an accepted job all the same, the node tries these remedies in order:
//
//	full bucket             sweep finished jobs, raise the limit for accepted jobs only, remove index segments
//	full account or server  release the ballast, sweep finished jobs
//
// The decisions are pure:
//
//	usage.go   the thresholds, and when a node has to measure the bucket again
//	entry.go   which entries may be removed
//	shrink.go  which jobs are large, and when an ID may be forgotten
//	cursor.go  where a sweep continues, and the effective retention
//
// The other files perform the requests:
//
//	space.go   admission and measuring
//	room.go    the remedies after a refused write
//	ballast.go restoring the ballast before a new job, and releasing it
//	sweep.go   taking turns at sweeping
//	round.go   the passes of one turn, which shrink and remove finished jobs
//	bucket.go  reading, replacing and deleting entries
package jobspace
