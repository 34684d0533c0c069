package main

// XDSServer is what the program adds to its node.
var XDSServer = xdsServer
