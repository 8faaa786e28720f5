package releasetest

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// Facts is a set of one-line statements about observable behavior, such as "status: exit code 0".
type Facts map[string]bool

// Add adds a fact, formatted as by fmt.Sprintf.
func (f Facts) Add(format string, args ...any) { f[fmt.Sprintf(format, args...)] = true }

// enumFields are the JSON fields whose values programs match on. Other strings are data or text for people.
var enumFields = []string{"cause", "code", "held_by", "level", "may", "reason", "state", "status", "type", "what"}

// AddJSON adds the path and type of every value in a JSON document, and the values of enumerations. Each fact begins
// with label. A null adds nothing, because it does not show the type of its field.
func (f Facts) AddJSON(label string, document []byte) error {
	var value any
	if err := json.Unmarshal(document, &value); err != nil {
		return fmt.Errorf("%s: %w: %s", label, err, document)
	}
	f.addValue(label+": $", "", value)
	return nil
}

func (f Facts) addValue(path, field string, value any) {
	switch value := value.(type) {
	case map[string]any:
		f.Add("%s object", path)
		for name, v := range value {
			f.addValue(path+"."+name, name, v)
		}
	case []any:
		f.Add("%s array", path)
		for _, v := range value {
			f.addValue(path+"[]", field, v)
		}
	case string:
		f.Add("%s string", path)
		if slices.Contains(enumFields, field) {
			f.Add("%s = %s", path, value)
		}
	case float64:
		f.Add("%s number", path)
	case bool:
		f.Add("%s boolean", path)
	}
}

// Check returns an error that lists the lines of a golden file that are not in f. Additional facts are compatible changes
// and pass.
//
// If the file does not exist, Check writes it and returns an error. To regenerate one, delete it, and name each line that it
// loses in the changelog.
func (f Facts) Check(golden string) error {
	data, err := os.ReadFile(golden)
	if os.IsNotExist(err) {
		return f.record(golden)
	}
	if err != nil {
		return err
	}

	var missing []string
	for line := range strings.Lines(string(data)) {
		if line = strings.TrimSpace(line); !f[line] {
			missing = append(missing, line)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("released behavior in %s was changed or removed:\n%s", golden, strings.Join(missing, "\n"))
	}
	return nil
}

// record writes a golden file. It always returns an error, so that a test cannot pass without one.
func (f Facts) record(golden string) error {
	lines := strings.Join(slices.Sorted(maps.Keys(f)), "\n") + "\n"
	if err := os.WriteFile(golden, []byte(lines), 0o644); err != nil {
		return err
	}
	return fmt.Errorf("wrote %s: delete the lines that depend on timing, then commit it", golden)
}
