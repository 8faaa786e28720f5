package main

import (
	"context"
	"os"
	"os/exec"
	"runtime"
)

// browserCommand returns the system command that opens url in a browser.
func browserCommand(url string) []string {
	switch runtime.GOOS {
	case "darwin":
		return []string{"open", url}
	case "windows":
		return []string{"rundll32", "url.dll,FileProtocolHandler", url}
	}
	return []string{"xdg-open", url}
}

// hasBrowser reports whether a browser can be opened. SSH sessions and CI have no display.
func hasBrowser() bool {
	if _, err := exec.LookPath(browserCommand("")[0]); err != nil {
		return false
	}
	return runtime.GOOS == "darwin" || runtime.GOOS == "windows" ||
		os.Getenv("DISPLAY")+os.Getenv("WAYLAND_DISPLAY") != ""
}

func openBrowser(ctx context.Context, url string) error {
	args := browserCommand(url)
	return exec.CommandContext(context.WithoutCancel(ctx), args[0], args[1:]...).Run()
}
