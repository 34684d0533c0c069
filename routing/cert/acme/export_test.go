package acme

// RemedyOf returns the remedy for an error that has ended an order.
func RemedyOf(err error, host, challenge string) string {
	return judge(orderError{error: err, challenge: challenge}, host).remedy
}
