package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

func newUsage() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "usage [FILE...]",
		Short: "Show the tokens used per key and model",
		Long: "Show the tokens used per key and model. A director reports the whole fleet, and an agent reports its own clients.\n" +
			"With FILE arguments, the command sums those usage files instead, for all days unless --since or --until is given.\n" +
			"Days are in UTC. Besides text and json, --output accepts csv.\n\n" + targetHelp,
		Example:     "  rhumb usage\n  rhumb usage --since 7d --by day,key -o csv\n  rhumb usage /var/lib/rhumb/usage*.jsonl",
		Annotations: map[string]string{writesCSV: "true"},
	}
	admin := addAdminFlags(cmd)
	cmd.Flags().String("since", "", "first `day` to include: "+pastSyntax+" (default: the same as --until)")
	cmd.Flags().String("until", "", "last `day` to include (default: today)")
	cmd.Flags().String("by", "key,model", "`columns` to group by: any of day, key, model and region")
	addFilterFlags(cmd, "key", "model")
	cmd.RunE = func(cmd *cobra.Command, files []string) error {
		params := url.Values{}
		for _, name := range []string{"since", "until", "by", "key", "model"} {
			if value := cmd.Flag(name).Value.String(); value != "" {
				params.Set(name, value)
			}
		}
		for _, name := range []string{"since", "until"} {
			if params.Has(name) {
				t, err := pastTime(cmd.Flag(name), time.Now())
				if err != nil {
					return err
				}
				params.Set(name, t.Format(time.DateOnly))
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
		fmt.Fprint(cmd.ErrOrStderr(), formatWarnings(table.Warnings))
		if cmd.Flag("output").Value.String() == "csv" {
			return table.writeCSV(cmd.OutOrStdout())
		}
		return show(cmd, table)
	}
	return cmd
}

// fetchUsage returns the report of the command's target. q is the parsed form of params.
func fetchUsage(cmd *cobra.Command, admin *adminclient.Options, q usage.Query, params url.Values) (report usage.Report, err error) {
	t, name := findTarget(cmd, home.Selection{Purpose: home.ForState}), ""
	files := slices.DeleteFunc(t.Paths(home.Records), func(file string) bool { return filepath.Ext(file) != filepath.Ext(t.Usage) })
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
		return sumUsageFiles(q, files)
	}
	err = withClient(admin, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
		sayTarget(cmd, cmp.Or(name, "the daemon at "+admin.Address))
		return c.Get(cmd.Context(), "/api/v1/usage?"+params.Encode(), &report)
	})(cmd, nil)
	return report, err
}

// sumUsageFiles returns the report for the records in the given files.
func sumUsageFiles(q usage.Query, paths []string) (usage.Report, error) {
	var seen []os.FileInfo
	var warnings []string
	read := func(path string, found func(*usage.Record)) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		info, err := f.Stat()
		if err != nil {
			return err
		}
		if slices.ContainsFunc(seen, func(other os.FileInfo) bool { return os.SameFile(info, other) }) {
			return fmt.Errorf("%s is listed twice, which would count its requests twice", path)
		}
		seen = append(seen, info)
		records, lost := 0, 0
		in := bufio.NewReader(f)
		head, _ := in.Peek(in.Size()) // ReadRecords meets the same error
		head = bytes.Clone(head)
		bad, first, err := usage.ReadRecords(in, func(r *usage.Record) {
			records++
			lost += r.Lost
			found(r)
		})
		if lost > 0 {
			warnings = append(warnings, fmt.Sprintf("%s lacks %d records, which its agent lost while the file could not be written", path, lost))
		}
		if err == nil && bad > 0 && records == 0 {
			return fmt.Errorf("%s has no request records; %s", path, diagnoseUsageFile(head))
		}
		if bad > 0 {
			warnings = append(warnings, fmt.Sprintf("%s:%d is not a request record; lines ignored in this file: %d", path, first, bad))
		}
		return err
	}
	var failed error
	report := q.Sum(func(yield func(usage.Row) bool) {
		for _, path := range paths {
			failed = errors.Join(failed, read(path, func(r *usage.Record) {
				if row, counts := r.Row(); counts {
					yield(row) // Sum never stops early
				}
			}))
		}
	})
	if failed != nil {
		return report, badInput{fmt.Errorf("rhumb usage: %w", failed)}
	}
	report.Warnings = warnings
	return report, nil
}

// diagnoseUsageFile returns why a file that begins with head has no records, and the remedy.
func diagnoseUsageFile(head []byte) string {
	line, _, _ := bytes.Cut(bytes.TrimSpace(head), []byte("\n"))
	err := json.Unmarshal(line, new(usage.Record))
	wrongType, isWrongType := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case bytes.HasPrefix(line, []byte("[")):
		return "it is a JSON array, so convert it to one record per line with jq -c '.[]'"
	case bytes.Contains(line, []byte("}\r{")):
		return `its lines end in carriage returns, so convert it with tr '\r' '\n'`
	case !bytes.HasPrefix(line, []byte("{")):
		return "pass uncompressed usage files (see agent.usage.file)"
	case isWrongType:
		return fmt.Sprintf("the field %s is a JSON %s, so write it as the agent does, with numbers unquoted", wrongType.Field, wrongType.Value)
	case errors.As(err, new(*time.ParseError)):
		return "write times like 2026-12-01T15:04:05Z"
	default:
		return "each line must be one JSON object with a time and an outcome (see agent.usage.file)"
	}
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
	for _, r := range t.Rows {
		var line []string
		for _, column := range t.by {
			line = append(line, text(map[string]string{"day": r.Day, "key": r.Key, "model": r.Model, "region": r.Region}[column]))
		}
		for _, n := range []int64{r.Requests, r.Input, r.Cached, r.Output, r.Estimated, r.Hosted}[:len(counts)] {
			line = append(line, strconv.FormatInt(n, 10))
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
