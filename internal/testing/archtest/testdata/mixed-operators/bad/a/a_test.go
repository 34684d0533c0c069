package a_test

var x = a || b && c
