// Package jobmeter counts the outcomes of jobs, and decides which of them amount to an incident. The statistics of
// handlers cannot tell, because the runs of a workflow that fails mostly suspend it or return nil.
//
//   - outcome.go classifies a change of a record.
//   - stuck.go recognizes a job whose step or undo keeps failing.
//   - meter.go keeps the counts of one node in memory.
//   - incident.go judges the reports of all nodes.
package jobmeter
