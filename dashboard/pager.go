package dashboard

import (
	"fmt"
	"strconv"
)

// A pager links to the other pages of a list.
type pager struct {
	Text                        string
	First, Previous, Next, Last string // URLs; empty if there is no such page

	number   int // counted from 1
	from, to int // the range of the list's rows that are on this page
}

// newPager returns the pager for the wanted page number, or for the nearest page that exists.
func newPager(rows, rowsOnPage int, wanted string, urlOf func(page string) string) pager {
	last := max(0, rows-1)/rowsOnPage + 1
	number, _ := strconv.Atoi(wanted)
	number = min(max(number, 1), last)
	p := pager{number: number, from: (number - 1) * rowsOnPage, to: min(number*rowsOnPage, rows)}
	p.Text = fmt.Sprintf("%s to %s of %s", formatNumber(p.from+1), formatNumber(p.to), formatNumber(rows))
	if number > 1 {
		p.First = urlOf("1")
		p.Previous = urlOf(strconv.Itoa(number - 1))
	}
	if number < last {
		p.Next = urlOf(strconv.Itoa(number + 1))
		p.Last = urlOf(strconv.Itoa(last))
	}
	return p
}
