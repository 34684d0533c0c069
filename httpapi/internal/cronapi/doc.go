// Package cronapi serves crons.
package cronapi
