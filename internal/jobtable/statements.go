package jobtable

import (
	"embed"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file turns the named statements in sql/statements into SQL for one table and dialect. The top of read.sql
// explains their placeholders.

//go:embed sql
var files embed.FS

var (
	sources = readSources()

	comment   = regexp.MustCompile(`--.*`)
	fragment  = regexp.MustCompile(`\{:\w+\}`)
	indexHint = regexp.MustCompile(`\{use (\w+)\}`)
	parameter = regexp.MustCompile(`\$\d+`)
)

// readSources returns the statements by name. It drops their comments, in which some drivers look for parameters.
func readSources() map[string]string {
	byName := make(map[string]string)
	entries, _ := files.ReadDir("sql/statements") // reading embedded files can't fail
	for _, entry := range entries {
		for _, section := range strings.Split(readFile("statements/"+entry.Name()), "\n-- name: ")[1:] {
			name, text, _ := strings.Cut(section, "\n")
			byName[strings.TrimSpace(name)] = strings.TrimSpace(comment.ReplaceAllString(text, ""))
		}
	}
	return byName
}

func readFile(name string) string {
	text, _ := files.ReadFile("sql/" + name) // reading embedded files can't fail
	return string(text)
}

// findSource returns a statement with its fragments filled in.
func findSource(d Dialect, name string) string {
	text, ok := sources[name+"_"+string(d)]
	if !ok {
		text = sources[name]
	}
	return fragment.ReplaceAllStringFunc(text, func(found string) string { return findSource(d, found[2:len(found)-1]) })
}

// template is a statement that lacks only its arguments.
type template struct {
	text  string
	order []int // the index of the argument for each question mark; unused on PostgreSQL
}

type templateKey struct {
	name string
	args int
}

// newStatement returns the named statement. Outside PostgreSQL, it may have more arguments than it uses.
func (t *Table) newStatement(name string, args ...any) Statement {
	key := templateKey{name, len(args)}
	found, ok := t.templates.Load(key)
	if !ok {
		found, _ = t.templates.LoadOrStore(key, t.compile(name, len(args)))
	}
	compiled := found.(*template)
	if t.dialect != Postgres {
		arranged := make([]any, len(compiled.order))
		for i, index := range compiled.order {
			arranged[i] = args[index]
		}
		args = arranged
	}
	for i, arg := range args {
		text, isPrivate := arg.(Private)
		if isPrivate && t.dialect != MySQL { // only that store writes values into the SQL
			args[i] = string(text)
		}
	}
	return Statement{Text: compiled.text, Args: args}
}

// newMultiRow returns a statement for MySQL whose {rows} has one row for each list of values.
func (t *Table) newMultiRow(name, separator string, rows [][]any) Statement {
	statement := t.newStatement(name)
	texts := make([]string, len(rows))
	for i, values := range rows {
		row := t.newStatement(name+"_row", values...)
		texts[i] = row.Text
		statement.Args = append(statement.Args, row.Args...)
	}
	statement.Text = strings.Replace(statement.Text, "{rows}", strings.Join(texts, separator), 1)
	return statement
}

// unite joins queries with UNION ALL.
func (t *Table) unite(parts []Statement) (all Statement) {
	texts := make([]string, len(parts))
	for i, part := range parts {
		text := part.Text
		if t.dialect == Postgres {
			text = renumber(text, len(all.Args))
		}
		texts[i] = strings.Replace(sources["part"], "{query}", text, 1)
		all.Args = append(all.Args, part.Args...)
	}
	all.Text = strings.Join(texts, " UNION ALL ")
	return all
}

// renumber adds an offset to the numbers of a statement's parameters.
func renumber(text string, offset int) string {
	return parameter.ReplaceAllStringFunc(text, func(found string) string { return "$" + strconv.Itoa(numberOf(found)+offset) })
}

func (t *Table) compile(name string, args int) *template {
	text := findSource(t.dialect, name)
	numbered := 0
	for _, found := range parameter.FindAllString(text, -1) {
		numbered = max(numbered, numberOf(found))
	}
	var list []string
	for number := numbered + 1; number <= args; number++ {
		list = append(list, "$"+strconv.Itoa(number))
	}
	text = strings.Replace(text, "{list}", strings.Join(list, ", "), 1)

	compiled := new(template)
	if t.dialect != Postgres {
		text = parameter.ReplaceAllStringFunc(text, func(found string) string {
			compiled.order = append(compiled.order, numberOf(found)-1)
			return "?"
		})
	}
	hint := ""
	if t.dialect == MySQL {
		hint = "FORCE INDEX ($1)"
	}
	compiled.text = t.names.Replace(indexHint.ReplaceAllString(text, hint))
	return compiled
}

func numberOf(placeholder string) int {
	number, _ := strconv.Atoi(placeholder[1:]) // it has only digits
	return number
}

// ListSize is the most values that a statement's {list} gets, and the most rows that one statement changes.
const ListSize = 200

// padSize rounds up the length of a list, so that drivers have only a few statements to prepare.
func padSize(length int) int {
	sizes := []int{1, 4, 32, ListSize}
	return sizes[slices.IndexFunc(sizes, func(size int) bool { return size >= length })]
}

// appendList pads a list by repeating its last value.
func appendList(args []any, list []string) []any {
	args = slices.Clone(args)
	for i := range padSize(len(list)) {
		args = append(args, list[min(i, len(list)-1)])
	}
	return args
}

// readInto makes a statement collect its rows, which scan reads.
func readInto[T any](statement Statement, all *[]T, scan func(Rows, *T) error) Statement {
	statement.Read = func(rows Rows) error {
		*all = nil
		for rows.Next() {
			var value T
			if err := scan(rows, &value); err != nil {
				return err
			}
			*all = append(*all, value)
		}
		return nil
	}
	return statement
}

func scanValue[T any](rows Rows, value *T) error { return rows.Scan(value) }
