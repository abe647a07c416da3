package main

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/usagesum"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func newUsage() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "usage [FILE...]",
		Short: "Show the tokens used and their cost, per key, user, team or model",
		Long: `Show the tokens used and their cost. A director reports the whole fleet, and an
agent reports its own clients. Warnings name any usage that may be missing.

With FILE arguments, the command sums those instead, by default for all days. They
are usage files, .gz files or directories of them, or else saved totals. A record
that is given twice counts once.

Days and months are in UTC. Besides text and json, --output accepts csv.

` + targetHelp,
		Example:     "  rhumb usage --month 2026-12 --by team -o csv --strict\n  rhumb usage --since 7d --by day,key\n  rhumb usage /var/lib/rhumb archive/",
		Annotations: map[string]string{writesCSV: "true"},
	}
	admin := addAdminFlags(cmd)
	cmd.Flags().String("month", "", "calendar `month` to report, like 2026-12")
	cmd.Flags().String("since", "", "first `day` to include: "+daySyntax+" (default: the same as --until)")
	cmd.Flags().String("until", "", "last `day` to include (default: today)")
	cmd.Flags().String("by", "key,model", "`columns` to group by: any of month, day, team, key, user, model and region")
	strict := cmd.Flags().Bool("strict", false, "exit with status 1 if any usage may be missing, or has no price")
	addFilterFlags(cmd, "key", "user", "model")
	cmd.RunE = func(cmd *cobra.Command, files []string) error {
		params, err := usageWindow(cmd.Flags(), time.Now())
		if err != nil {
			return badInput{err}
		}
		for _, name := range []string{"by", "key", "user", "model"} {
			if value := cmd.Flag(name).Value.String(); value != "" {
				params.Set(name, value)
			}
		}
		if len(files) > 0 && !params.Has("since") {
			params.Set("since", "1970-01-01")
		}
		q, err := usage.ParseQuery(params, time.Now())
		if err != nil {
			return badInput{fmt.Errorf("%s: %w", cmd.CommandPath(), err)}
		}
		table := usageTable{by: q.By}
		if len(files) > 0 {
			table.Report, err = sumUsageFiles(q, files)
		} else {
			table.Report, err = fetchUsage(cmd, admin, q, params)
		}
		if err != nil {
			return err
		}
		if table.User != q.User {
			return errNoUserFilter
		}
		fmt.Fprint(cmd.ErrOrStderr(), formatWarnings(table.Warnings))
		if q.User != "" && len(table.Rows) == 0 {
			cmd.PrintErrln(howToKnowUsers)
		}
		for _, text := range table.Corrections {
			cmd.PrintErrln("note:", printable(text))
		}
		if cmd.Flag("output").Value.String() == "csv" {
			err = table.writeCSV(cmd.OutOrStdout())
		} else {
			err = show(cmd, table)
		}
		if err == nil && *strict && len(table.Warnings) > 0 {
			return errors.New("the report may be incomplete; see the warnings")
		}
		return err
	}
	return cmd
}

// fetchUsage returns the report of the command's target. q is the parsed form of params.
func fetchUsage(cmd *cobra.Command, admin *adminclient.Options, q usage.Query, params url.Values) (report usage.Report, err error) {
	t, name := findTarget(cmd, home.Selection{}), ""
	files := slices.DeleteFunc(t.Paths(home.Records), func(file string) bool { return filepath.Ext(file) != filepath.Ext(t.Usage) })
	if saved := totals.Series(t.Usage).Totals(); saved != "" {
		files = []string{saved}
	}
	switch {
	case t.Kind == home.Running && t.Admin != "" && !t.isExplicit:
		t.warnOfOthers(cmd)
		_ = cmd.Flags().Set("admin", t.Admin) // a string flag accepts any value
		fallthrough
	case t.Kind == home.Running:
		name = t.String()
	case t.Kind == home.Stopped && len(files) > 0 && !isListening(cmd.Context(), admin.Address):
		t.warnOfOthers(cmd)
		sayTarget(cmd, t.String())
		return sumUsageFiles(q, files, t.Store())
	}
	err = withClient(admin, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
		sayTarget(cmd, cmp.Or(name, "the daemon at "+admin.Address))
		return getForModel(cmd.Context(), c, "/api/v1/usage", params, &report)
	})(cmd, nil)
	if t.Kind == home.Fleet && !t.isExplicit && errors.As(err, new(*url.Error)) {
		err = fmt.Errorf("%w%s", err, savedTotalsHint())
	}
	return report, err
}

// savedTotalsHint returns a line for each directory of totals that a member on this machine has saved.
func savedTotalsHint() string {
	owners := map[home.Role]string{home.Totals: "this machine's agent alone", home.FleetTotals: "the fleet"}
	var lines strings.Builder
	for _, dir := range home.Searched() {
		for _, f := range home.MemberIn(dir).Files() {
			if owner := owners[f.Role]; owner != "" && totals.IsStore(f.Path) {
				fmt.Fprintf(&lines, "\nfor the saved totals of %s, add the argument %s", owner, f.Path)
			}
		}
	}
	return lines.String()
}

// sumUsageFiles returns the report for files and directories of records or totals.
func sumUsageFiles(q usage.Query, paths []string, gateways ...changefile.File) (usage.Report, error) {
	report, err := usagesum.Report(q, paths, time.Now, gateways...)
	if err != nil {
		return report, badInput{fmt.Errorf("rhumb usage: %w", err)}
	}
	return report, nil
}

// usageTable is a report with the columns that it is grouped by.
type usageTable struct {
	usage.Report
	by []string
}

// cells returns the header and the rows. text formats the cells that are not numbers.
func (t usageTable) cells(text func(string) string) [][]string {
	counts := []string{"requests", "input_tokens", "cached_tokens", "output_tokens", "estimated_tokens"}
	if slices.ContainsFunc(t.Rows, func(r usage.Row) bool { return r.Hosted > 0 }) {
		counts = append(counts, "provider_tokens")
	}
	all := [][]string{slices.Concat(t.by, counts)}
	hasCost := slices.Contains(t.by, "team") || slices.ContainsFunc(t.Rows, func(r usage.Row) bool { return r.Cost > 0 })
	if hasCost {
		all[0] = append(all[0], "cost")
	}
	hasEstimatedCached := slices.ContainsFunc(t.Rows, func(r usage.Row) bool { return r.EstimatedCached > 0 })
	if hasEstimatedCached { // last, so that the cost stays in its column
		all[0] = append(all[0], "estimated_cached_tokens")
	}
	for _, r := range t.Rows {
		var line []string
		names := map[string]string{"month": r.Month, "day": r.Day, "team": r.Team, "key": r.Key, "user": r.User, "model": r.Model, "region": r.Region}
		for _, column := range t.by {
			line = append(line, text(names[column]))
		}
		for _, n := range []int64{r.Requests, r.Input, r.Cached, r.Output, r.Estimated, r.Hosted}[:len(counts)] {
			line = append(line, strconv.FormatInt(n, 10))
		}
		if hasCost {
			line = append(line, r.Cost.String())
		}
		if hasEstimatedCached {
			line = append(line, strconv.FormatInt(r.EstimatedCached, 10))
		}
		all = append(all, line)
	}
	return all
}

// String formats the report as a table.
func (t usageTable) String() string {
	if len(t.Rows) == 0 {
		return fmt.Sprintf("no usage from %s to %s (UTC)", t.Since, t.Until)
	}
	cells := t.cells(terminalCell)
	header := strings.ToUpper(strings.ReplaceAll(strings.Join(cells[0], "\t"), "_tokens", ""))
	return textTable(header, cells[1:], func(row []string) []string { return row })
}

// terminalCell quotes text that has control characters, which a terminal would act on.
func terminalCell(text string) string {
	switch {
	case text == "":
		return "-"
	case strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }):
		return strconv.Quote(text)
	default:
		return text
	}
}

func (t usageTable) writeCSV(w io.Writer) error {
	return csv.NewWriter(w).WriteAll(t.cells(spreadsheetCell))
}

// spreadsheetCell keeps a spreadsheet from running text as a formula, by putting an apostrophe before
// a character that starts one. In many locales a spreadsheet also splits cells at semicolons or tabs,
// so the text after those is treated in the same way.
func spreadsheetCell(text string) string {
	var b strings.Builder
	start := true
	for _, r := range text {
		if start && strings.ContainsRune("=+-@＝＋－＠", r) {
			b.WriteByte('\'')
		}
		start = r == ';' || r == ',' || unicode.IsControl(r) || start && (unicode.IsSpace(r) || r == '"')
		b.WriteRune(r)
	}
	return b.String()
}
