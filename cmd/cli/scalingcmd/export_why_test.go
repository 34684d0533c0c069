package scalingcmd

// ShowWhy prints the output of `group why`.
var ShowWhy = showWhy
