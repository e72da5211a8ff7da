package circuits

// In many applications, an occasional job takes long whichever key it has. Such a call says nothing about the key's
// next event, and limiting the key would only delay it. The circuits therefore learn how many slow calls in a row
// happen by chance, and a circuit turns slow only after a clearly longer series.

const (
	// chanceMemory is how many successes it takes to forget a series of slow calls, at least.
	chanceMemory = 500
	// A series counts as chance if it ends at most chanceMargin calls after it has made its circuit slow. A longer one
	// was real trouble that has passed, and must not hide the next.
	chanceMargin = 2
)

// chance remembers the longest series of slow calls that a quick success has recently ended.
type chance struct {
	least             int // the threshold if there was no such series
	current, previous int // the longest series in this period of chanceMemory successes, and in the one before
	successes         int
}

// threshold returns how many slow calls in a row make a circuit slow.
func (c *chance) threshold() int {
	return min(max(2*max(c.current, c.previous)+1, c.least), Threshold)
}

// noteSeries records that a quick success has followed this many slow calls.
func (c *chance) noteSeries(slowCalls int) {
	if slowCalls <= c.threshold()+chanceMargin {
		c.current = max(c.current, slowCalls)
	}
}

func (c *chance) countSuccess() {
	c.successes++
	if c.successes == chanceMemory {
		*c = chance{least: c.least, previous: c.current}
	}
}
