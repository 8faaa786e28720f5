package setting

import (
	"fmt"
	"os"
	"strings"
)

// CheckVariableNames returns an error if a byte order mark hides a variable of Catga or NATS, as it does in the first
// line of an env file. Reading the variable instead could switch an existing server to another directory, and would not
// help a program that calls os.Getenv itself.
func CheckVariableNames() error {
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		name, hasMark := strings.CutPrefix(name, "\ufeff")

		isOurs := strings.HasPrefix(name, "CATGA_") || strings.HasPrefix(name, "NATS_")
		isHidden := hasMark && Clean(value) != "" && os.Getenv(name) == ""
		if isOurs && isHidden {
			return fmt.Errorf("the name of the variable %.200q begins with a byte order mark: "+
				"save the env file as UTF-8 without a BOM", name)
		}
	}
	return nil
}
