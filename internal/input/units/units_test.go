package units_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/internal/input/units"
)

func check[T comparable](t *testing.T, parse func(string) (T, error), valid map[string]T, invalid ...string) {
	t.Helper()
	for text, want := range valid {
		if got, err := parse(text); err != nil || got != want {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range invalid {
		if got, err := parse(text); err == nil {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}

func TestDurations(t *testing.T) {
	const day = 24 * time.Hour
	check(t, units.ParseDuration,
		map[string]time.Duration{"0": 0, "90s": 90 * time.Second, "1d": day, "0.5d": day / 2, "2d12h": 60 * time.Hour, "-1d1h": -25 * time.Hour, "010d": 10 * day},
		"", "d", "90", "1d2", "1d0", "1d2d", "1h1d", "1d-1h", "1day", "106752d", "1D", "1d.5")
}

func TestSizes(t *testing.T) {
	in := func(unit units.Unit) func(string) (int64, error) {
		return func(text string) (int64, error) { return units.ParseSize(text, unit) }
	}
	check(t, in(units.MiB),
		map[string]int64{"512": 512, "512Mi": 512, "512m": 512, "512 MB": 512, "1G": 1024, "1.5GiB": 1536, "2048k": 2, "1Ti": 1 << 20, "1048576B": 1, "010M": 10},
		"", "Mi", "100k", "0.1Gi", "-1G", "1Gb/s", "1ib", "1GG", "1,5G", "9999999999999999T", "1/2G")
	check(t, in(units.GiB), map[string]int64{"2": 2, "2048Mi": 2, "1T": 1024}, "512Mi")
}

func TestCPUAndPercent(t *testing.T) {
	check(t, units.ParseCPU, map[string]float64{"2": 2, "0.5": 0.5, "500m": 0.5, "100m": 0.1, "1500m": 1.5}, "", "m", "500M", "-1m", "NaN")
	check(t, units.ParsePercent, map[string]float64{"25%": 25, "0.5 %": 0.5}, "25", "%", "-1%", "Inf%")
}

// What a flag accepted before keeps its meaning, but 0100 is not octal.
func TestFlags(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.Int("memory", 0, "")
	flags.Uint64("revision", 0, "")
	flags.Duration("ttl", 0, "")
	usage := flags.FlagUsages()
	units.AcceptSize(flags.Lookup("memory"), units.MiB)
	units.Adapt(flags)

	check(t, func(text string) (int, error) {
		if err := flags.Set("memory", text); err != nil {
			return 0, err
		}
		return flags.GetInt("memory")
	}, map[string]int{"64": 64, "0x40": 64, "-1": -1, "1Gi": 1024, "0100": 100, "-010": -10, "0_10": 10, "000": 0}, "1.5", "--01", "")

	check(t, func(text string) (uint64, error) {
		if err := flags.Set("revision", text); err != nil {
			return 0, err
		}
		return flags.GetUint64("revision")
	}, map[string]uint64{"010": 10, "09": 9, "0o10": 8}, "1Gi", "-01")

	if got := flags.FlagUsages(); got != usage {
		t.Errorf("the help has changed from\n%s to\n%s", usage, got)
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{"1d12h", "-1.5d", "512Mi", "1 GB", "500m", "25%", "90s"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := units.ParseDuration(text)
		want, errGo := time.ParseDuration(text)
		switch {
		case errGo == nil && (err != nil || got != want):
			t.Fatalf("got %v, %v; Go reads %v", got, err, want)
		case err == nil && got < 0 && text[0] != '-':
			t.Fatalf("overflow: %v", got)
		}

		if gib, err := units.ParseSize(text+"G", units.GiB); err == nil {
			again, err := units.ParseSize(strconv.FormatInt(gib, 10), units.GiB)
			if gib < 0 || err != nil || again != gib {
				t.Fatalf("%d GiB read back as %d, %v", gib, again, err)
			}
		}
		_, _ = units.ParseSize(text, units.MiB)
		_, _ = units.ParseCPU(text)
		_, _ = units.ParsePercent(text)
	})
}
