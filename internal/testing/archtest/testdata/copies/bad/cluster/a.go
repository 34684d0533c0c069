package cluster

func f() {
	wait = min(wait*2, limit)
	p.pause = min(max(2*p.pause, first), limit)
	delay *= 2
	print(strconv.Itoa(n) + " " + noun + "s")
	print(strings.HasSuffix(text, "m0s"))
	fmt.Printf("%.1f MiB", size)
}
