package deploy

import "github.com/pacelinehq/paceline/fsm"

// DefaultDriver returns the driver of a template that names none: docker with an image, which may come with
// a command too, and otherwise process. It is filled in before a write is proposed, so the log always names a driver.
func DefaultDriver(hasImage bool) string {
	if hasImage {
		return fsm.DriverDocker
	}
	return driverProcess
}

// DriverOf returns the driver field of a whole template, or its default. A value of a wrong type is left to validation.
func DriverOf(template map[string]any) any {
	if names(template, "driver") {
		return template["driver"]
	}
	return DefaultDriver(names(template, "image"))
}
