package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
)

// A page of older events starts at a sequence in each partition, so that new events don't shift it. Those sequences
// only lead onwards. To go back from page 13, we start where page 1 did and skip 11 pages.

// listPlace says which page of a stream's events is shown. Its zero value is the page with the newest events.
type listPlace struct {
	until  []int64 // per partition, the last sequence on this page
	top    []int64 // the same for page 1
	Number int     // 0 on the first page, or if the URL doesn't say
}

func (p listPlace) IsOld() bool { return p.until != nil }

func (p listPlace) addTo(q url.Values) url.Values {
	if p.until != nil {
		q.Set("until", formatSequences(p.until))
	}
	if p.Number > 1 {
		q.Set("top", formatSequences(p.top))
		q.Set("page", strconv.Itoa(p.Number))
	}
	return q
}

func (p listPlace) older(found *newest) listPlace {
	next := listPlace{until: continueAfter(found.shown(), found.last), top: p.top}
	if !p.IsOld() {
		next.top = found.last
		next.Number = 2
	} else if p.Number > 0 {
		next.Number = p.Number + 1
	}
	return next
}

func (p listPlace) newer() listPlace { return listPlace{top: p.top, Number: p.Number - 1} }

// findPlace returns the place that the URL names. If it has to skip pages, it redirects to a URL that doesn't, so that
// the page's updates stay cheap.
func (v *view) findPlace(ctx context.Context, page *streamPage) (place listPlace, err error) {
	until, untilErr := parseSequences(v.Query.Get("until"), len(page.Info.Last))
	top, topErr := parseSequences(v.Query.Get("top"), len(page.Info.Last))
	number, _ := strconv.ParseInt(v.Query.Get("page"), 10, 24)
	if top == nil || number < 2 {
		return listPlace{until: until}, cmp.Or(untilErr, topErr)
	}
	place = listPlace{until, top, int(number)}
	if until != nil || untilErr != nil {
		return place, untilErr
	}
	search, err := v.newLogSearch(page.Title, &page.Search, nil)
	if err != nil {
		return place, err
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	const batch = 1000
	place.until = top
	for left := (place.Number - 1) * maxRows; left > 0; left -= batch {
		rows, err := search.find(ctx, place.until, &newest{}, min(left, batch))
		if err != nil {
			return place, err
		}
		place.until = continueAfter(rows, place.until)
		if len(rows) < batch {
			break
		}
	}
	v.redirect = page.urlOf(place)
	return place, nil
}

// continueAfter returns the sequences at which the list continues after rows, which were found up to last.
func continueAfter(rows []eventRow, last []int64) []int64 {
	until := slices.Clone(last)
	for i := range rows {
		e := &rows[i]
		until[e.Partition] = min(until[e.Partition], e.Sequence-1)
	}
	return until
}

func formatSequences(sequences []int64) string {
	words := make([]string, len(sequences))
	for i, n := range sequences {
		words[i] = strconv.FormatInt(n, 10)
	}
	return strings.Join(words, ".")
}

func parseSequences(text string, partitions int) ([]int64, error) {
	if text == "" {
		return nil, nil
	}
	words := strings.Split(text, ".")
	sequences := make([]int64, len(words))
	var err error
	for i, word := range words {
		if err == nil {
			sequences[i], err = strconv.ParseInt(word, 10, 64)
		}
	}
	if err != nil || len(words) != partitions {
		return nil, fmt.Errorf("%w: the link does not belong to this stream, which may have been created again; open the stream from the overview", rheo.ErrInvalid)
	}
	return sequences, nil
}
