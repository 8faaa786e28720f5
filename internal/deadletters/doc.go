// Package deadletters lists, groups, replays and drops the dead letters of a cluster. Package routing writes them, and
// supplies the function that resends a message.
package deadletters
