//go:build race

package loadcsv_test

// raceFactor allows for the race detector, under which pools drop what they are given.
const raceFactor = 4
