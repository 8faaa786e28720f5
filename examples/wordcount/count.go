package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// figures are the counts of one or many files.
type figures struct {
	Files, Lines, Words, Bytes int64
}

func (f *figures) add(g figures) {
	f.Files += g.Files
	f.Lines += g.Lines
	f.Words += g.Words
	f.Bytes += g.Bytes
}

// countFile counts lines and words like wc.
func countFile(path string) (figures, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return figures{}, err
	}
	f := figures{Files: 1, Lines: int64(bytes.Count(data, []byte{'\n'})), Bytes: int64(len(data))}
	for range bytes.FieldsSeq(data) {
		f.Words++
	}
	return f, nil
}

// findGoFiles returns all .go files in dir and its subdirectories.
func findGoFiles(dir string) ([]string, error) {
	var files []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !d.IsDir() && strings.HasSuffix(path, ".go") {
			files = append(files, path)
		}
		return nil
	})
	return files, err
}
