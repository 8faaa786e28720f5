// Package storage and the packages below it keep accepted work running when space runs out. [Admission] reserves the
// end of a stream, package ballast reserves space in the account, and package jobspace removes finished jobs.
// [Headroom] lets a full state store replace values, and [DescribeTombstones] says what fills it.
// [ReplaceFrozenLeader] moves consumers off a full server.
package storage
