// Package deadletters lists, groups, replays and drops the dead letters of a cluster. Package routing writes them, and
// supplies the function that resends a message.
//
//   - letters.go finds and reads dead letters, and settle.go replays and drops them.
//   - index.go keeps a summary of each one in memory, for the queries that the server cannot answer.
//   - filter.go says which ones a query selects.
//   - group.go groups them by kind and reason, from which package reasons removes the IDs.
//   - recent.go counts the recent ones without reading them.
package deadletters
