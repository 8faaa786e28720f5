package sqltx_test

import (
	"os"
	"strings"
	"testing"

	"github.com/catga/catga-go/sqltx"
)

// People copy the SQL from the document.
func TestSchemaInTheDocument(t *testing.T) {
	text, err := os.ReadFile("../docs/reference/sql-schema.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range []sqltx.Dialect{sqltx.Postgres, sqltx.MySQL, sqltx.SQLite} {
		if !strings.Contains(string(text), "```sql\n"+d.Schema()+"```") {
			t.Errorf("docs/reference/sql-schema.md needs this for %s:\n%s", d, d.Schema())
		}
	}
}
