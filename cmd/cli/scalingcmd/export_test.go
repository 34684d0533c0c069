package scalingcmd

// IsUnderWay chooses the first line of `pool why`.
var IsUnderWay = isUnderWay
