package backuptarget

// NewBucketWithDialer returns a bucket that is reached over other connections than those of the network.
var NewBucketWithDialer = newBucket
