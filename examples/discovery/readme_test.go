package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestReadmeNamesEveryVariable(t *testing.T) {
	read := func(file string) string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}

	readme := read("../README.md")
	source := read("main.go") + read("client.go") + read("server.go")
	for _, match := range regexp.MustCompile(`Getenv\("(\w+)"\)`).FindAllStringSubmatch(source, -1) {
		if !strings.Contains(readme, match[1]) {
			t.Errorf("examples/README.md does not mention %s", match[1])
		}
	}
}
