//go:build unix

package cli

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/docpages"
)

// The runbook is a test. Each remedy in runbook_remedies_unix_test.go belongs to a section of the page: it causes the
// trouble in a shop, runs the section's commands as the page prints them, and checks what the page promises.
//
// To test a new section, add a remedy with its heading. r.run("rheo redrive") runs the section's command that starts with
// those words. The test fails if a section has a command that none of its remedies runs.

const runbookPath = "docs/guides/operate.md"

// jobsSection applies only to the stores that can have jobs.
const jobsSection = "What happened to this job?"

type remedy struct {
	section string // the heading
	name    string
	play    func(r *reader)
}

// reader is an operator with one section of the runbook.
type reader struct {
	*shop
	section *section
	// values replaces the page's placeholders, such as ID.
	values map[string]string
}

// section records which of the commands under a heading have run on one store.
type section struct {
	heading  string
	commands []string

	mu       sync.Mutex
	hasRun   map[string]bool
	finished int // remedies
}

func TestRunbook(t *testing.T) {
	t.Parallel()
	for _, kind := range shopStores {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for _, s := range readRunbook(t) {
				if s.heading == jobsSection && storeKinds[kind].jobDatabase == "" {
					continue
				}
				remedies := listRemedies(s.heading)
				t.Cleanup(func() { s.checkAllHaveRun(t, len(remedies)) })
				for _, remedy := range remedies {
					t.Run(s.heading+"/"+remedy.name, func(t *testing.T) {
						t.Parallel()
						playInShop(t, kind, func(shop *shop) {
							remedy.play(&reader{shop: shop, section: s, values: map[string]string{"KEY": acme, "TYPE": reminder, "TIME": "1h"}})
						})
						s.mu.Lock()
						defer s.mu.Unlock()
						s.finished++
					})
				}
			}
		})
	}
}

func TestRunbookHasNoStaleRemedy(t *testing.T) {
	t.Parallel()
	sections := readRunbook(t)
	for _, r := range remedies {
		if !slices.ContainsFunc(sections, func(s *section) bool { return s.heading == r.section }) {
			t.Errorf("%s has no section %q, so the remedy %q never runs", runbookPath, r.section, r.name)
		}
	}
}

func listRemedies(heading string) []remedy {
	return slices.DeleteFunc(slices.Clone(remedies), func(r remedy) bool { return r.section != heading })
}

// readRunbook finds the calls of rheo in code blocks of any language, and in sentences and tables.
func readRunbook(t *testing.T) (sections []*section) {
	t.Helper()
	text, err := os.ReadFile(docsRoot + "/" + runbookPath)
	must(t, err)
	comment := regexp.MustCompile(`\s+# .*`)
	for _, part := range regexp.MustCompile(`(?m)^#+ `).Split(string(text), -1)[1:] {
		heading, body, _ := strings.Cut(part, "\n")
		page := docpages.Parse(runbookPath, body)
		var lines []string
		for _, block := range page.Blocks {
			lines = append(lines, strings.Split(strings.ReplaceAll(block.Text, "\\\n", ""), "\n")...)
		}
		s := &section{heading: heading, hasRun: map[string]bool{}}
		for _, line := range append(lines, page.Spans()...) {
			command := strings.TrimPrefix(strings.TrimSpace(comment.ReplaceAllString(line, "")), "$ ")
			if strings.HasPrefix(command, "rheo ") && !slices.Contains(s.commands, command) {
				s.commands = append(s.commands, command)
			}
		}
		sections = append(sections, s)
	}
	return sections
}

func (s *section) checkAllHaveRun(t *testing.T, remedies int) {
	t.Helper()
	if s.finished < remedies { // a remedy has failed, or -run has left it out
		return
	}
	for _, command := range s.commands {
		if !s.hasRun[command] && !slices.Contains(commandsTestedElsewhere, command) {
			t.Errorf("no remedy of the section %q runs %q; add one to the list remedies", s.heading, command)
		}
	}
}

// run runs the section's command that equals words or, failing that, the only one that starts with them. Where the page
// merely names a command, as in "rheo group info", run adds the stream and the group.
func (r *reader) run(words string) string {
	r.t.Helper()
	found := []string{words}
	if !slices.Contains(r.section.commands, words) {
		found = slices.DeleteFunc(slices.Clone(r.section.commands), func(c string) bool { return !strings.HasPrefix(c, words+" ") })
	}
	if len(found) != 1 {
		r.t.Fatalf("%q must match one of the section's commands %q", words, r.section.commands)
	}
	line := found[0]
	r.section.mu.Lock()
	r.section.hasRun[line] = true
	r.section.mu.Unlock()

	cmd, rest, err := (&app{stores: storeKinds}).newRootCommand().Find(strings.Fields(line)[1:])
	must(r.t, err)
	if len(rest) == 0 && strings.Contains(strings.Replace(cmd.Use, "STREAM [GROUP", "STREAM GROUP", 1), " STREAM GROUP") {
		line += " orders " + r.groupName
	}
	return r.paste(regexp.MustCompile(`\b[A-Z]{2,}\b`).ReplaceAllStringFunc(line, func(placeholder string) string {
		if r.values[placeholder] == "" {
			r.t.Fatalf("%s: set r.values[%q]", line, placeholder)
		}
		return r.values[placeholder]
	}))
}
