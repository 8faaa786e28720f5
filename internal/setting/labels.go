package setting

import (
	"maps"
	"slices"
	"strings"
	"unicode"
)

// CleanLabel is [Clean] for a key or value of a node's metadata, which may also be free text. It strips white space and
// one pair of quotes, and only if at most one word remains.
func CleanLabel(label string) string {
	word := strings.TrimFunc(label, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
	for _, quotes := range [...][2]string{{`"`, `"`}, {"'", "'"}, {"“", "”"}, {"‘", "’"}} {
		inner, isOpened := strings.CutPrefix(word, quotes[0])
		inner, isClosed := strings.CutSuffix(inner, quotes[1])
		if isOpened && isClosed {
			word = inner
			break
		}
	}
	if strings.ContainsFunc(word, isWrappingChar) {
		return label
	}
	return word
}

// CleanLabels returns a copy of labels with [CleanLabel] applied. It keeps a key that would become empty or a duplicate.
func CleanLabels(labels map[string]string) map[string]string {
	cleaned := maps.Clone(labels)
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		delete(cleaned, key)
		cleanKey := CleanLabel(key)
		if _, isTaken := cleaned[cleanKey]; isTaken || cleanKey == "" {
			cleanKey = key
		}
		cleaned[cleanKey] = CleanLabel(labels[key])
	}
	return cleaned
}
