//go:build !linux

package kvregistry

func openAlarm() alarm { return nil }
