package sub

import "time"

var now = time.Now()
