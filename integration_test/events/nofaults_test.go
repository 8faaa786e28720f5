//go:build !long

package events_test

func prepareFaults() {}
