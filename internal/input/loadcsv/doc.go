// Package loadcsv reads a time series of load from CSV, as monitoring tools and spreadsheets save it.
//
// It never guesses silently. What the file settles is read, and reported in [Table.Notes] if a user
// might expect otherwise. What the file leaves open is refused with the option that settles it.
//
// A file is read once, as a stream:
//
//  1. layout.go finds the separator and the header in the first lines.
//  2. columns.go chooses the time column, and names the metrics.
//  3. rows.go parses the rows. A number such as 1,234 or a date such as 03/04/2026 stays open, because
//     a later row may settle it.
//  4. number.go and clock.go settle them, and apply the time zone.
//  5. grid.go sorts the rows and puts them on equal steps. A step without a row is unknown, never 0.
package loadcsv
