package webhook

import (
	"context"
	"time"
)

// listedFor is how long a successful list counts as proof that the provisioner works.
const listedFor = 10 * time.Second

// Ping returns an error if the provisioner cannot list its machines. A list may cost calls to a cloud's API,
// so a recent one is enough.
func (d *Driver) Ping(ctx context.Context) error {
	if at := d.listed.Load(); at != nil && time.Since(*at) < listedFor {
		return nil
	}
	_, err := d.List(ctx)
	return err
}
