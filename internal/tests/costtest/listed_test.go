package costtest

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// listedCost is a row of a table in docs/costs.md. The heading above the table names the size.
type listedCost struct {
	size   size
	calls  []string // nil means all
	stores []string // nil means all
	growth growth
}

// eachPage stands in the list for all pages of the dashboard. Their names end with "page".
const eachPage = "each page"

type listedCosts []listedCost

func (l listedCosts) findAllowed(call, store string, grown size) growth {
	most := staysFlat
	for _, row := range l {
		hasCall := row.calls == nil || slices.Contains(row.calls, call) ||
			strings.HasSuffix(call, " page") && slices.Contains(row.calls, eachPage)
		hasStore := row.stores == nil || slices.Contains(row.stores, store)
		if row.size == grown && hasCall && hasStore {
			most = max(most, row.growth)
		}
	}
	return most
}

var (
	sizeHeading = regexp.MustCompile(`^## With more (.*)`)
	costRow     = regexp.MustCompile(`^\| (.+?) \| (.+?) \| (data|round trips) \| .+ \|$`)
)

func readListedCosts(t *testing.T) (listed listedCosts) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/costs.md")
	check(t, err)
	known := []string{oneEvent, idleSecond, receiveAndSettle, ackTx, eachPage}
	for _, c := range allCalls() {
		known = append(known, c.name)
	}
	var section size
	for line := range strings.SplitSeq(strings.ReplaceAll(string(page), "`", ""), "\n") {
		if heading := sizeHeading.FindStringSubmatch(line); heading != nil {
			section = size(heading[1])
		}
		cells := costRow.FindStringSubmatch(line)
		if cells == nil {
			continue
		}
		row := listedCost{size: section, calls: splitCell(cells[1]), stores: splitCell(strings.ToLower(cells[2])), growth: growsInData}
		if cells[3] == "round trips" {
			row.growth = growsInTrips
		}
		isWrong := !slices.Contains(allSizes, section) ||
			slices.ContainsFunc(row.calls, func(name string) bool { return !slices.Contains(known, name) }) ||
			slices.ContainsFunc(row.stores, func(name string) bool { return databases[name] == nil })
		if isWrong {
			t.Errorf("docs/costs.md names a size, a call or a store that the test does not know: %s", line)
		}
		listed = append(listed, row)
	}
	return listed
}

func splitCell(cell string) []string {
	if cell == "all" {
		return nil
	}
	return strings.Split(cell, ", ")
}
