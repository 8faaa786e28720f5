//go:build long

package released_test

import (
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/releasetest"
)

// TestReleasedExtensionsBuild builds the otel and redis modules of each release against the root module of the working
// tree, as for a user who updates only that. They import internal packages.
func TestReleasedExtensionsBuild(t *testing.T) {
	t.Parallel()
	extensions := []string{releasetest.Module + "/otel", releasetest.Module + "/redis"}
	forEachRelease(t, secondAPI, func(t *testing.T, release *version) {
		w := must(t, newVersion("", current.api, currentDeps).workspace)
		if err := w.UseExtensionsOf(release.commit); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Go("build", extensions...); err != nil {
			t.Error(err)
		}

		// The user's `go mod tidy` also resolves the imports of their tests.
		const format = `-f={{join .TestImports " "}} {{join .XTestImports " "}}`
		imports, err := w.Go("list", append([]string{format}, extensions...)...)
		if err != nil {
			t.Fatal(err)
		}
		own := []string{"-find"}
		for path := range strings.FieldsSeq(string(imports)) {
			if strings.HasPrefix(path, releasetest.Module+"/") {
				own = append(own, path)
			}
		}
		if _, err := w.Go("list", own...); err != nil {
			t.Error(err)
		}
	})
}
