package listeners

// Read returns the listening sockets in the tables of a directory.
var Read = read
