package dashboard

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/times"
)

func TestChartLabelsAreExact(t *testing.T) {
	t.Parallel()
	parseNumber := func(text string) float64 {
		return must(strconv.ParseFloat(strings.ReplaceAll(strings.TrimSuffix(text, "/s"), ",", ""), 64))
	}
	parseDuration := func(text string) float64 { return float64(must(times.ParseDuration(text))) }
	for _, c := range []struct {
		axis        axis
		parse       func(string) float64
		least, most float64
	}{
		{countAxis, parseNumber, 1, 1e9},
		{rateAxis, parseNumber, 0.001, 1e6},
		{durationAxis, parseDuration, 100, float64(200 * time.Hour)},
	} {
		for value := c.least; value < c.most; value *= 1.2 {
			points := []point{{At: time.Unix(0, 0)}, {At: time.Unix(60, 0)}}
			drawn := newChart("", points, c.axis, series{value: func(point) float64 { return value }})
			middle := c.parse(drawn.Marks[0].Text)
			top := c.parse(drawn.Marks[1].Text)
			if 2*middle != top || top < value {
				t.Errorf("a chart of %v has the labels %+v", value, drawn.Marks)
			}
		}
	}
}
