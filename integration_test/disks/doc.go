// Package disks damages the files of embedded servers, kills them, cuts their power and fills their disks:
//
//	go test -tags long ./integration_test/disks -long -rounds 100 -timeout 2h
//
// The differential test compares the check of the files with a plain nats-server. Run it for each new server version:
//
//	tools/with-nats latest go test -tags long ./integration_test/disks -long -run PlainServer -rounds 400 -timeout 1h
//
// Another test kills embedded and stock servers, after which nothing that was gone may return.
//
// The tests that mount file systems also need the tag hosts, Linux, root and mkfs.ext4. This makes 200 power cuts:
//
//	go test -tags hosts -exec 'unshare -m' ./integration_test/disks -run PowerCutsLoseNoValue -rounds 40 -timeout 1h -v
//
// This aims 100 at the jobs of a plain nats-server:
//
//	go test -tags hosts -exec 'unshare -m' ./integration_test/disks -run PowerCutsLoseNoJob -rounds 100 -timeout 1h -v
package disks
