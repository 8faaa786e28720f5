// Package exactjson wraps encoding/json for values that are stored and read back, such as state values and job results.
// encoding/json changes some values without an error. This package preserves them, refuses them, or reports the loss.
// The encoding itself is that of encoding/json, so any JSON decoder can read what this package writes.
//
//   - encode.go refuses values that would not come back: invalid UTF-8, structs without exported fields, deep nesting.
//   - decode.go keeps large numbers exact when they are decoded into an interface.
//   - merge.go carries the fields that a type does not know over a read-modify-write.
//   - unknown.go names those fields for a caller that cannot keep them.
//   - warn.go logs the losses that cannot be prevented.
//   - fields.go determines which fields of a struct encoding/json uses.
package exactjson
