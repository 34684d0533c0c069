package cluster

func f() {
	wait = backoff.Next(wait)
	wait = 2 * timeout
	size = min(2*size, limit)
	print(strconv.Itoa(seconds) + "s")
}
