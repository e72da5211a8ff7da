package times

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/excerpt"
)

const day = 24 * time.Hour

// durationUnits maps unit names to their lengths.
var durationUnits = func() map[string]time.Duration {
	units := make(map[string]time.Duration)
	for length, names := range map[time.Duration]string{
		time.Nanosecond: "ns", time.Microsecond: "us µs μs", time.Millisecond: "ms millisecond milliseconds",
		time.Second: "s sec secs second seconds", time.Minute: "m min mins minute minutes", time.Hour: "h hr hrs hour hours",
		day: "d day days", 7 * day: "w week weeks", 30 * day: "mo mon mons month months", 365 * day: "y yr yrs year years",
	} {
		for name := range strings.FieldsSeq(names) {
			units[name] = length
		}
	}
	return units
}()

var (
	// amountOfUnit matches an amount such as "1.5h", or "1,200 days" in Rheo's own output.
	amountOfUnit = regexp.MustCompile(`^([1-9]\d{0,2}(?:,\d{3})+ |\d+\.?\d*|\.\d+) ?(\pL+) ?`)
	// clockDuration matches the hh:mm:ss part of a PostgreSQL interval, or a MySQL TIME.
	clockDuration = regexp.MustCompile(`(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$`)
	isoDuration   = regexp.MustCompile(`^P((?:\d+Y)?(?:\d+M)?(?:\d+W)?(?:\d+D)?)(?:T((?:\d+H)?(?:\d+M)?(?:[\d.]+S)?))?$`)
)

// ParseDuration parses a duration such as "90s", "1d12h", "4w", "3 days", "1 day 02:30:00" or "P7D".
func ParseDuration(s string) (time.Duration, error) {
	text := strings.TrimSpace(s)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	text, isNegative := strings.CutPrefix(text, "-")
	if isNegative && clockDuration.MatchString(text) && strings.Contains(text, " ") {
		text = "" // reject "-1 days 02:00:00", where PostgreSQL's sign applies only to the days
	}
	if m := isoDuration.FindStringSubmatch(text); m != nil {
		text = strings.ToLower(strings.Replace(m[1], "M", "mon", 1) + m[2])
	}
	d, ok := addUnits(clockDuration.ReplaceAllString(text, "${1}h${2}m${3}s"))
	if !ok {
		return 0, fmt.Errorf("%q is not a duration; write 30s, 5m, 12h, 7d or 4w", excerpt.Of(s))
	}
	if isNegative {
		return -d, nil
	}
	return d, nil
}

// addUnits sums a sequence of amounts with units, such as "1d 12h".
func addUnits(text string) (sum time.Duration, ok bool) {
	total := new(big.Rat)
	for ok = text != ""; text != ""; {
		m := amountOfUnit.FindStringSubmatch(text)
		if len(m) < 3 || m[2] == "M" { // "M" could mean minutes or months
			return 0, false
		}
		amount, isNumber := new(big.Rat).SetString(strings.TrimSpace(strings.ReplaceAll(m[1], ",", "")))
		unit, isUnit := durationUnits[strings.ToLower(m[2])]
		if !isNumber || !isUnit {
			return 0, false
		}
		total.Add(total, amount.Mul(amount, big.NewRat(int64(unit), 1)))
		text = text[len(m[0]):]
	}
	whole := new(big.Int).Quo(total.Num(), total.Denom())
	return time.Duration(whole.Int64()), ok && whole.IsInt64()
}
