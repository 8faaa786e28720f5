//go:build !linux

package kvregistry

func openKernelAlarm() alarm { return nil }
