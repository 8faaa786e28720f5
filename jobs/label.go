package jobs

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

const maxLabels, maxLabelName, maxLabelValue = 16, 64, 256

// Label attaches a label to a job, by which [List] can find it:
//
//	jobs.Start(ctx, node, id, cluster.Any(), Export{}, jobs.Label("customer", "17"))
//
// A job has at most 16 labels with distinct names, which never change. A name has 1 to 64 letters, digits and any of
// "_-./". A value is 1 to 256 bytes of UTF-8 without control characters and without leading or trailing spaces.
// [Start] refuses other labels with [cluster.ErrNotDelivered].
//
// The option also applies to a job that is sent as a plain message. Such a job gets its labels when it first runs, and
// invalid ones are dropped with a warning to [cluster.Config.Log].
func Label(name, value string) cluster.SendOption {
	return labelOption{cluster.Header(wire.HeaderJobLabel, name+"="+value), name, value}
}

type labelOption struct {
	cluster.HeaderOption
	name, value string
}

func checkLabel(name, value string) error {
	isForeign := func(c rune) bool {
		return !unicode.IsLetter(c) && !unicode.IsDigit(c) && !strings.ContainsRune("_-./", c)
	}
	switch {
	case name == "" || len(name) > maxLabelName || strings.ContainsFunc(name, isForeign):
		return outcome.Invalid(fmt.Errorf(`label name %.80q is invalid: use 1 to %d bytes of letters, digits and "_-./"`,
			name, maxLabelName))
	case value == "" || len(value) > maxLabelValue:
		return outcome.Invalid(fmt.Errorf("the value of label %s has %d bytes: use 1 to %d", name, len(value), maxLabelValue))
	case !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) || strings.TrimSpace(value) != value:
		return outcome.Invalid(fmt.Errorf(
			"the value %q of label %s is invalid: use UTF-8 without control characters or surrounding spaces", value, name))
	}
	return nil
}

// addLabel returns a copy of labels that has one more. Repeating a label has no effect.
func addLabel(labels map[string]string, name, value string) (map[string]string, error) {
	if err := checkLabel(name, value); err != nil {
		return labels, err
	}
	switch previous, exists := labels[name]; {
	case exists && previous == value:
		return labels, nil
	case exists:
		return labels, outcome.Invalid(fmt.Errorf("label %s has two values: give each label its own name", name))
	case len(labels) == maxLabels:
		return labels, outcome.Invalid(fmt.Errorf("a job can have at most %d labels", maxLabels))
	}
	return jobrecord.WithEntry(labels, name, value), nil
}

// parseLabelHeaders returns the labels of a message. The record lacks them if Start did not create it, or if a release
// without labels has rewritten it.
func (s *store) parseLabelHeaders(d *delivery) (labels map[string]string) {
	for _, header := range d.labels {
		name, value, _ := strings.Cut(header, "=")
		var err error
		if labels, err = addLabel(labels, name, value); err != nil {
			s.node.Config().Log.Warn("job label is invalid and is dropped", "id", d.ID, "kind", d.Kind, "err", err)
		}
	}
	return labels
}
