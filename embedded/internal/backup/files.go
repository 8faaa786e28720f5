package backup

import (
	"errors"
	"io"
	"os"
	"regexp"
	"slices"

	"github.com/catga/catga-go/embedded/internal/snapshot"
)

// These are the files of one stream, named as by the nats command.
const (
	infoFile = "backup.json"
	dataFile = "stream.tar.s2"
)

const (
	// partialSuffix marks a directory as incomplete. Every release refuses to restore a backup that contains one.
	partialSuffix = ".part"
	// workDir holds the streams until all of them are complete. A backup creates it first, and removes it last.
	workDir = "unfinished-backup" + partialSuffix
)

// systemFileName matches the files that operating systems put into the root of a volume. Backups contain no such names.
var systemFileName = regexp.MustCompile(`^(\..*|lost\+found|@eaDir|\$RECYCLE\.BIN|System Volume Information|desktop\.ini|Thumbs\.db)$`)

// listBackupDir returns the entries of a backup directory, except for system files.
func listBackupDir(dir string) ([]os.DirEntry, error) {
	files, err := os.ReadDir(dir)
	return slices.DeleteFunc(files, func(f os.DirEntry) bool { return systemFileName.MatchString(f.Name()) }), err
}

// isDir follows symbolic links.
func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// writeSynced creates a file, fills it and syncs it to disk.
func writeSynced(path string, fill func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(fill(f), f.Sync(), f.Close())
}

// syncDir makes the entries of a directory durable. Windows and some network file systems cannot do that.
func syncDir(dir string) {
	if f, err := os.Open(dir); err == nil {
		_ = f.Sync()
		_ = f.Close()
	}
}

// scanFile visits the entries of the snapshot in a file.
func scanFile(path string, visit func(snapshot.Entry) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return snapshot.Scan(f, visit)
}
