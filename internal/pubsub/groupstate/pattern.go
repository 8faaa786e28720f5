package groupstate

import "strings"

// Matches reports whether a kind matches a pattern, by the rules of NATS subjects.
func Matches(pattern, kind string) bool {
	for {
		want, patternRest, morePattern := strings.Cut(pattern, ".")
		token, kindRest, moreKind := strings.Cut(kind, ".")
		switch {
		case want == ">":
			return true
		case want != "*" && want != token, morePattern != moreKind:
			return false
		case !moreKind:
			return true
		}
		pattern, kind = patternRest, kindRest
	}
}

// Union returns a pattern that matches every kind that a or b matches. It may match other kinds too.
func Union(a, b string) string {
	if a == b {
		return a
	}
	token, aRest, moreA := strings.Cut(a, ".")
	other, bRest, moreB := strings.Cut(b, ".")
	switch {
	case !moreA || !moreB:
		return ">"
	case token != other:
		token = "*"
	}
	return token + "." + Union(aRest, bRest)
}

// Intersection returns the pattern that matches exactly the kinds that both a and b match, if there are any.
func Intersection(a, b string) (pattern string, ok bool) {
	token, aRest, moreA := strings.Cut(a, ".")
	other, bRest, moreB := strings.Cut(b, ".")
	switch {
	case token == ">":
		return b, true
	case other == ">":
		return a, true
	case moreA != moreB, token != other && token != "*" && other != "*":
		return "", false
	case token == "*":
		token = other
	}
	if !moreA {
		return token, true
	}
	rest, ok := Intersection(aRest, bRest)
	return token + "." + rest, ok
}
