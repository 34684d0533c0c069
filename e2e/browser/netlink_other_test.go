//go:build !linux

package browser_test

func becomeChromium() {}

// chromiumLauncher returns the program that starts Chromium, and the variables that it needs.
func chromiumLauncher() (path string, env []string) { return chromium(), nil }
