// Command paceline cannot be imported.
package main
