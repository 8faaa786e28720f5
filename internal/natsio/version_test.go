package natsio

import (
	"errors"
	"testing"
)

func TestCheckVersion(t *testing.T) {
	for version, old := range map[string]bool{
		"1.4.1": true, "2.9.0": true, "2.12.15": true, "2.14.6": true, "2.14.6-RC.1": true,
		"2.14.7": false, "2.14.7-RC.1": false, "2.14.10": false, "2.15.0": false, "3.0.0": false, "": false, "dev": false,
	} {
		if err := CheckVersion(version); errors.Is(err, ErrServerTooOld) != old {
			t.Errorf("%q: %v", version, err)
		}
	}
}
