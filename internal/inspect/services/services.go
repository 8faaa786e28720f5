// Package services guesses which members of a cluster run different programs. Members do not say, so the guess rests on
// their IDs and kinds, and is good for hints only.
package services

import (
	"slices"
	"strings"
	"unicode"
)

// Member is a node that handles the kind in question.
type Member struct {
	ID    string
	Kinds []string
}

// Split returns the IDs of two of a kind's handlers that clearly belong to different services, if there are any. Such
// services split the kind's messages, which is rarely intended.
//
// Two members are different services if their IDs start with different words, and either both IDs have the form
// <service>-<replica>, or each member handles a kind that the other does not. Replicas of one service, including those
// of a newer version, therefore never count.
func Split(handlers []Member) (a, b string, ok bool) {
	for _, m := range handlers {
		// Comparing with the first member alone keeps the cost linear.
		if first := handlers[0]; differ(first, m) {
			return first.ID, m.ID, true
		}
	}
	return "", "", false
}

func differ(a, b Member) bool {
	nameA, conventionalA := nameOf(a.ID)
	nameB, conventionalB := nameOf(b.ID)
	return nameA != nameB && (conventionalA && conventionalB || hasOwnKind(a, b) && hasOwnKind(b, a))
}

// nameOf returns the first word of an ID, and reports whether it is a service's name that a replica's suffix follows.
func nameOf(id string) (name string, conventional bool) {
	end := strings.IndexFunc(id, func(r rune) bool { return !unicode.IsLetter(r) })
	if end < 0 {
		return id, false
	}
	name = strings.ToLower(id[:end])
	deployment := slices.Contains([]string{"old", "new", "blue", "green", "canary", "stable"}, name)
	return name, len(name) >= 3 && !deployment && (id[end] == '-' || id[end] == '_')
}

func hasOwnKind(m, other Member) bool {
	others := make(map[string]bool, len(other.Kinds))
	for _, kind := range other.Kinds {
		others[kind] = true
	}
	return slices.ContainsFunc(m.Kinds, func(kind string) bool { return !others[kind] })
}
