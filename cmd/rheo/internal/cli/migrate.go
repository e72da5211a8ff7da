package cli

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
)

const migrateHelp = `Creates what the store needs, such as tables and indexes, or brings it up to
date. To upgrade Rheo, first stop the processes of the old version, and take a
backup. You can run it again, and in several processes at once. If a dump or
another long transaction blocks it, it says so and waits. It also repairs what a
restore or a renamed schema has broken.

--print changes nothing. It prints a file for your own migration tool, such as
goose or golang-migrate. By default this is the baseline for a new installation,
which defines each object once and names its version in the first comment.

For an upgrade, add --after with the version that your database has. With
--after 0, the script upgrades any version on PostgreSQL and MySQL. Statements
fail if they cannot get a lock quickly, so that they do not block your service;
run them again later. On PostgreSQL, let your tool commit after each statement.

If you use package jobs, add --jobs to --print. The script then also creates the
job table, or upgrades an older one. --job-table names a table other than
rheo_jobs, and without --jobs, it prints that table's script alone. On SQLite,
an upgrade fails if the job table is already up to date.

Without --print, the command upgrades the job tables that an older version of
Rheo created. If it does not find yours, name it with --job-table.

--index payload also creates an index for the payload and the metadata. It makes
queries that compare them with = faster, and appends slower: by about a third on
PostgreSQL. Only PostgreSQL and MongoDB support it.`

func (a *app) newMigrateCommand() *cobra.Command {
	var printOnly, withJobs bool
	var index string
	var after int
	var jobTables []string
	var cmd *cobra.Command
	cmd = a.newCommand("migrate [--print [--after VERSION] [--jobs]] [flags]", "Prepare a store, or print its schema", cobra.NoArgs,
		func(ctx context.Context, _ []string) error {
			kind, r, err := a.findStoreKind(a.storeURL(), migrating)
			if err != nil {
				return err
			}
			r.payloadIndex = index != ""
			isOnlyJobTables := printOnly && !withJobs && len(jobTables) > 0
			if withJobs && len(jobTables) == 0 {
				jobTables = []string{defaultJobTable}
			}
			switch {
			case r.payloadIndex && !kind.hasPayloadIndex:
				return usagef("%s: has no index for the payload; only postgres and mongodb have one", r.scheme)
			case after != 0 && !printOnly:
				return usagef("--after needs --print; without it, rheo migrate finds the version itself")
			case withJobs && !printOnly:
				return usagef("--jobs needs --print; without it, rheo migrate upgrades the job tables that it finds, and jobs.Open creates one")
			case len(jobTables) > 0 && kind.jobDatabase == "":
				return usagef("%s: has no job tables; only postgres, mysql and sqlite have them", r.scheme)
			case slices.Contains(jobTables, ""):
				return usagef("--job-table has no value; is a shell variable not set?")
			case isOnlyJobTables && (r.payloadIndex || cmd.Flags().Changed("after")):
				return usagef("--print with --job-table prints only that table's script, so add --jobs, or leave out --after and --index")
			case isOnlyJobTables:
				return a.printJobTables(kind, r, jobTables)
			case printOnly:
				// SQLite's migrations cannot skip what is already applied, so --after 0 also gets the baseline there.
				r.wantsBaseline = after == 0 && (!cmd.Flags().Changed("after") || r.scheme == "sqlite")
				return a.printSchema(kind, r, after, jobTables)
			}
			return a.migrateStore(ctx, kind, r, jobTables)
		})
	cmd.Long = migrateHelp
	cmd.Flags().BoolVar(&printOnly, "print", false, "print the schema and change nothing")
	cmd.Flags().IntVar(&after, "after", 0, "with --print, print the migrations after this `VERSION`")
	cmd.Flags().BoolVar(&withJobs, "jobs", false, "with --print, include the job table")
	cmd.Flags().StringArrayVar(&jobTables, "job-table", nil, "upgrade or print the job table with this `NAME`; can be repeated")
	addChoice(cmd, &index, "index", []string{"payload"}, "also create this index")
	return cmd
}

func (a *app) migrateStore(ctx context.Context, kind storeKind, r request, jobTables []string) error {
	began := time.Now()
	c, err := a.connectTo(ctx, kind, r)
	if err != nil {
		return err
	}
	adviceErr := a.printAdvice(ctx, c)
	tables, jobsErr := a.migrateJobTables(ctx, c, jobTables)
	if err := errors.Join(adviceErr, jobsErr, c.close()); err != nil {
		return err
	}
	result := map[string]any{"store": a.hidePasswords(r.url), "ready": true}
	if len(tables) > 0 {
		result["job_tables"] = tables
	}
	return a.printResult(result, "the store %s is ready (%s)", a.hidePasswords(r.url), formatDuration(time.Since(began)))
}

// settingsLogger returns the logger for a store's warnings about its settings. During migrate it discards them, because
// printAdvice prints them instead.
func (r request) settingsLogger() *slog.Logger {
	if r.purpose == migrating {
		return slog.New(slog.DiscardHandler)
	}
	return r.logger
}

// printAdvice warns about server settings that can lose events, if the store checks them. It skips stores that
// implement Inspector, which have already logged this advice along with their schema repairs.
func (a *app) printAdvice(ctx context.Context, c *connection) error {
	adviser, ok := c.store.(interface {
		Advise(ctx context.Context) ([]string, error)
	})
	if _, hasLogged := c.store.(database.Inspector); !ok || hasLogged {
		return nil
	}
	advice, err := adviser.Advise(ctx)
	for _, sentence := range advice {
		a.printNote("advice: %s", a.hidePasswords(sentence))
	}
	return err
}

func (a *app) printSchema(kind storeKind, r request, after int, jobTables []string) (err error) {
	schema := ""
	if kind.printSchema != nil {
		if schema, err = kind.printSchema(r); err != nil {
			return err
		}
	}
	jobScripts, err := a.formatJobScripts(kind.jobDatabase, jobTables, r.wantsBaseline)
	if err != nil {
		return err
	}
	schema, err = selectMigrations(schema, after, jobScripts)
	if err != nil {
		return err
	}
	if kind.jobDatabase != "" && len(jobTables) == 0 {
		defer a.suggest("If you use package jobs, add --jobs, or print its table alone", "migrate", nil, "--print", "--job-table", defaultJobTable)
	}
	return a.printScript(r, schema)
}

func (a *app) printScript(r request, schema string) error {
	if a.json {
		return writeJSON(a.stdout, map[string]string{"store": a.hidePasswords(r.url), "schema": schema})
	}
	if schema == "" {
		return a.printText("-- %s: has no schema to print; the store creates what it needs", r.scheme)
	}
	_, err := fmt.Fprintln(a.stdout, schema) // printText would wrap long SQL comments
	return outputError(err)
}

// migrationTitle matches the comment above each SQL migration. The payload index has no version.
var migrationTitle = regexp.MustCompile(`(?m)^-- (?:(\d{4})_\w+|payload_index)$`)

// selectMigrations returns the migrations in script that are newer than version after, and then the job tables' scripts,
// annotated for goose. A script that has no SQL migrations is returned unchanged.
func selectMigrations(script string, after int, jobScripts []string) (string, error) {
	titles := migrationTitle.FindAllStringSubmatchIndex(script, -1)
	if len(titles) == 0 {
		if after != 0 {
			return "", usagef("--after is for stores with SQL migrations; leave it out")
		}
		return script, nil
	}
	var texts []string
	latest := 0
	for i, title := range titles {
		if title[2] >= 0 {
			latest, _ = strconv.Atoi(script[title[2]:title[3]])
			if latest <= after {
				continue
			}
		}
		end := len(script)
		if i+1 < len(titles) {
			end = titles[i+1][0]
		}
		texts = append(texts, strings.TrimSpace(script[title[0]:end]))
	}
	if after < 0 || after > latest {
		return "", usagef("--after is %d, must be 0 to %d, the last version that this rheo knows", after, latest)
	}
	isPostgres := dollarQuote.MatchString(script)
	if isPostgres {
		var statements []string
		for _, text := range texts {
			statements = append(statements, formatUpgrade(text)...)
		}
		texts = statements
	}
	texts = append(texts, jobScripts...)
	header := gooseHeader
	if isPostgres && after > 0 && len(texts) > 1 {
		header += "\n-- +goose NO TRANSACTION"
	}
	return joinForGoose(header, texts), nil
}

const gooseHeader = "-- +goose Up"

func joinForGoose(header string, texts []string) string {
	parts := []string{header}
	for _, text := range texts {
		parts = append(parts, keepWhole(text))
	}
	return strings.Join(parts, "\n\n")
}

// keepWhole marks SQL that contains a quoted body, because goose would otherwise split the body at each semicolon.
func keepWhole(sql string) string {
	if !dollarQuote.MatchString(sql) {
		return sql
	}
	return "-- +goose StatementBegin\n" + sql + "\n-- +goose StatementEnd"
}

func surroundMigrations(before string, migrations iter.Seq2[string, string], after string) iter.Seq2[string, string] {
	return func(yield func(name, sql string) bool) {
		for name, sql := range migrations {
			if !yield(name, before+sql+after) {
				return
			}
		}
	}
}

// dollarQuote matches PostgreSQL's dollar quoting, as used around function bodies.
var dollarQuote = regexp.MustCompile(`\$[a-z_]*\$`)
