package app

// Everyday returns the table of what --help prints.
var Everyday = everyday
