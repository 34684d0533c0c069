package loadcsv

import (
	"math"
	"slices"
	"time"
)

// A range query returns the newest sample of a counter at each step. Unless the step is a multiple of the scrape interval,
// some steps get more scrapes than others, and a steady load looks like bursts. That pattern repeats after the least common
// multiple of the two intervals, so the mean over that period is the true rate.

// usualScrapes are scrape intervals, in seconds. Longer ones could not be told from the bursts of a cron job.
var usualScrapes = []int{5, 10, 15, 20, 30, 60, 120}

const (
	// A pattern must repeat minPeriods times, in at least minPatternRows rows.
	minPeriods, minPatternRows = 4, 12
	// periodSlack is how much worse than the best period a shorter one may fit: all multiples of a period fit about alike.
	periodSlack = 1.25
	// noiseSlack is by how much the noise of a load may enlarge the pattern of its scrapes.
	noiseSlack = 1.25
)

// increase is a counter's rate from one row to the next of its series. The rate is NaN if it is unknown.
type increase struct {
	position int
	length   time.Duration
	rate     float64
}

// scrapePeriod returns after how many rows the pattern of a scrape interval repeats, or 0 if the rates have none.
func scrapePeriod(list []increase) int {
	if len(list) < minPatternRows {
		return 0
	}

	step := medianSeconds(list)
	var periods []int
	for _, scrape := range usualScrapes {
		if rows := scrape / gcd(scrape, step); rows > 1 && rows*minPeriods <= len(list) && mayComeFromScrapes(list, scrape, step, rows) {
			periods = append(periods, rows)
		}
	}
	slices.Sort(periods)

	// In a real load, neighbors are more alike than rates that are further apart.
	best, bestChange := 0, meanChange(list, 1)/2
	for _, rows := range periods {
		if change := meanChange(list, rows); change < bestChange {
			best, bestChange = rows, change/periodSlack
		}
	}
	return best
}

// mayComeFromScrapes reports whether scrapes can explain the size of the bursts, which a job that runs each minute has too.
// If scrapes are rarer than rows, the counter stands still once in each period. Otherwise neighbors differ by at most one scrape.
func mayComeFromScrapes(list []increase, scrape, step, rows int) bool {
	if scrape > step {
		rises, jumps := countJumps(list)
		return 2*jumps*rows >= rises // in about half of the periods with any load
	}

	var sum, known float64
	for _, i := range list {
		if !math.IsNaN(i.rate) {
			sum += i.rate
			known++
		}
	}
	oneScrape := sum / known * float64(scrape) / float64(step)
	return meanChange(list, 1) <= noiseSlack*oneScrape
}

func medianSeconds(list []increase) int {
	lengths := make([]time.Duration, len(list))
	for k := range list {
		lengths[k] = list[k].length
	}
	slices.Sort(lengths)
	return int(lengths[len(lengths)/2].Round(time.Second) / time.Second)
}

func gcd(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// meanChange returns the mean difference between the known rates that are some rows apart, or NaN if there are none.
func meanChange(list []increase, rows int) float64 {
	var sum, count float64
	for k := rows; k < len(list); k++ {
		if change := math.Abs(list[k].rate - list[k-rows].rate); !math.IsNaN(change) {
			sum += change
			count++
		}
	}
	return sum / count
}

// averagePeriods gives the rows of each period their mean rate. That is unknown if one of their rates is.
func averagePeriods(list []increase, rows int) {
	last := meanRate(list[len(list)-rows:])
	for period := range slices.Chunk(list, rows) {
		mean := last // a part of a period would have the pattern
		if len(period) == rows {
			mean = meanRate(period)
		}
		for k := range period {
			period[k].rate = mean
		}
	}
}

func meanRate(list []increase) float64 {
	var sum, seconds float64
	for _, i := range list {
		sum += i.rate * i.length.Seconds()
		seconds += i.length.Seconds()
	}
	return min(sum/seconds, maxValue)
}

// risesInJumps reports whether a counter stands still after most of its rises, as one does that is scraped at longer intervals.
func risesInJumps(list []increase) bool {
	rises, jumps := countJumps(list)
	return jumps >= minRises && 2*jumps > rises
}

// countJumps returns how often a counter rises, and after how many of those rises it stands still.
func countJumps(list []increase) (rises, jumps int) {
	for k := 1; k < len(list); k++ {
		if list[k-1].rate > 0 {
			rises++
			if list[k].rate == 0 {
				jumps++
			}
		}
	}
	return rises, jumps
}
