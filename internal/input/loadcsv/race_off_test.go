//go:build !race

package loadcsv_test

const raceFactor = 1
