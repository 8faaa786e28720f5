// Package disks damages the files of embedded servers, kills them, cuts their power and fills their disks:
//
//	go test -tags long ./integration_test/disks -long -rounds 100 -timeout 2h
//
// The tests that mount file systems also need the tag hosts, Linux, root and mkfs.ext4.
package disks
