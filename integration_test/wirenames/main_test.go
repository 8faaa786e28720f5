// Package wirenames_test checks the names that running nodes use on the wire. These tests cannot be in internal/wire: beside
// its internal tests, their imports would make the go command compile, vet and lint the whole library a second time.
package wirenames_test

import (
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }
