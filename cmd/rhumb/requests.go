package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
)

func newRequests() *cobra.Command {
	cmd := &cobra.Command{
		Use: "requests [ID]", Aliases: []string{"request"}, Short: "List recent requests, or show where one went and how long it took", Args: cobra.MaximumNArgs(1),
		Long: `List the requests that have recently ended. With an ID, which is the response's
X-Request-Id or a trace ID, show that request's path through regions and pods
and where its time went, and how long it was expected to take in each region.
Prompts and responses are never recorded.

Agents keep a limited number of records in memory, and look for other IDs in
their latest usage records. The command exits with 1 if none has the ID.`,
		Example: "  rhumb requests --slowest\n  rhumb requests --errors --key alice\n  rhumb requests 5f0c2a9be1d04c7788a1c3e6b2d94f10",
	}
	daemon := addAdminFlags(cmd)
	slowest := cmd.Flags().Bool("slowest", false, "list the requests that waited longest for their first output")
	failed := cmd.Flags().Bool("errors", false, "list only requests that were not served")
	cmd.MarkFlagsMutuallyExclusive("slowest", "errors")
	addFilterFlags(cmd, "region", "model", "key", "user", "limit")
	cmd.RunE = withClient(daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		params := url.Values{"id": args, "files": {"true"}}
		switch {
		case len(args) == 1 && args[0] == "":
			return badInput{errors.New("rhumb requests: the ID is empty; copy it from the response's X-Request-Id header")}
		case *slowest:
			params.Set("show", "slowest")
		case *failed:
			params.Set("show", "errors")
		}
		var found usage.Requests
		if err := getFiltered(cmd, c, "/api/v1/requests", params, &found); err != nil {
			return err
		}
		if user := params.Get("user"); user != "" && slices.ContainsFunc(found.Requests, func(r usage.Request) bool { return r.User != user }) {
			return errNoUserFilter
		}
		cmd.PrintErr(terminalWarnings(found.Warnings))
		if params.Has("user") && len(found.Requests) == 0 {
			cmd.PrintErrln(howToKnowUsers)
		}
		switch {
		case len(args) == 0:
			return show(cmd, requestList(found))
		case len(found.Requests) == 0:
			return fmt.Errorf("no record of request %s; it may still be running. If it is old, only its agent's log and older usage files have it", args[0])
		default:
			return show(cmd, requestPath(found))
		}
	})
	return cmd
}

// filterFlags are the flags that set the parameters of a [usage.Filter].
var filterFlags = map[string]struct{ value, help string }{
	"region": {"", "include only the region with this `name`"},
	"model":  {"", "include only the model with this `name`"},
	"key":    {"", "include only the key with this `ID`"},
	"user":   {"", "include only a key's user with this `name`"},
	"limit":  {"20", "list at most this `number` of rows, up to 500"},
}

func addFilterFlags(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		cmd.Flags().String(name, filterFlags[name].value, filterFlags[name].help)
	}
}

const howToKnowUsers = "note: a key's users are recorded only after rhumb keys limit KEY --user-from says where requests name them"

var errNoUserFilter = errors.New("the daemon at the admin address is too old to filter by user; upgrade it, or omit --user")

// getFiltered reads a route with the given parameters and those of the command's filter flags.
func getFiltered(cmd *cobra.Command, c *adminclient.Client, path string, params url.Values, out any) error {
	for name := range filterFlags {
		if flag := cmd.Flags().Lookup(name); flag != nil && flag.Value.String() != "" {
			params.Set(name, flag.Value.String())
		}
	}
	if _, err := usage.ParseFilter(params); err != nil {
		return badInput{fmt.Errorf("%s: %w", cmd.CommandPath(), err)}
	}
	return getForModel(cmd.Context(), c, path, params, out)
}

// getForModel reads a route whose parameter "model" may have any spelling.
func getForModel(ctx context.Context, c *adminclient.Client, path string, params url.Values, out any) error {
	if params.Has("model") {
		table, err := access.ReadNames(ctx, c.Get)
		if err != nil {
			return err
		}
		params.Set("model", string(table.Canonical(core.ModelName(params.Get("model")))))
	}
	return c.Get(ctx, path+"?"+params.Encode(), out)
}

// terminalWarnings formats warnings that may quote an agent.
func terminalWarnings(all []string) string { return formatWarnings(mapSlice(all, terminalCell)) }

// textTable formats rows under a header whose columns are separated by tabs.
func textTable[Row, Cell any](header string, rows []Row, cells func(Row) []Cell) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, header)
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(mapSlice(cells(row), func(cell Cell) string { return terminalCell(fmt.Sprint(cell)) }), "\t"))
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return strings.TrimSuffix(b.String(), "\n")
}

// shortDuration formats a duration with about three digits, or returns "" for zero.
func shortDuration(took usage.Duration) string {
	switch d := time.Duration(took); {
	case d == 0:
		return ""
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1fms", d.Seconds()*1000)
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return d.Round(10 * time.Millisecond).String()
	default:
		return d.Round(time.Second).String()
	}
}

// describeOutcome returns an outcome with its reason and status, if it has them.
func describeOutcome(outcome, reason string, status int) string {
	if reason != "" {
		outcome += ": " + reason
	}
	if status >= http.StatusMultipleChoices {
		outcome += " (" + strconv.Itoa(status) + ")"
	}
	return outcome
}

// destination names the provider, region or pod to which a request was sent.
func destination(pod, region, provider string) string {
	switch {
	case provider != "":
		return "provider " + provider
	case region != "":
		return "region " + region
	default:
		return pod
	}
}

// requestList is the output of rhumb requests.
type requestList usage.Requests

// String formats a table with one row per request.
func (l requestList) String() string {
	if len(l.Requests) == 0 {
		return "no recent request matches"
	}
	callerTitles := "KEY"
	hasUsers := slices.ContainsFunc(l.Requests, func(r usage.Request) bool { return r.User != "" })
	if hasUsers {
		callerTitles += "\tUSER"
	}
	return textTable("ID\tENDED\t"+callerTitles+"\tMODEL\tREGION\tSENT TO\tQUEUE\tTTFT\tTOOK\tOUTCOME", l.Requests, func(r usage.Request) []any {
		cells := []any{r.ID, r.Time.Local().Format(time.DateTime), r.Key}
		if hasUsers {
			cells = append(cells, r.User)
		}
		queued := usage.Duration(time.Duration(r.Queue).Truncate(time.Millisecond))
		return append(cells, r.Model, r.Region, destination(r.Pod, r.SpilledTo, r.Provider),
			shortDuration(queued), shortDuration(r.TTFT), shortDuration(r.Took), describeOutcome(string(r.Outcome), r.Reason, r.Status))
	})
}

// requestPath is the output of rhumb requests ID.
type requestPath usage.Requests

// String describes each record of the request, followed by its steps.
func (p requestPath) String() string {
	return strings.Join(mapSlice(p.Requests, func(r usage.Request) string {
		if len(r.Steps) == 0 {
			return describeRequest(&r) + "\n\nThis record is from the usage file, which has no steps."
		}
		return describeRequest(&r) + "\n\n" + textTable("START\tTOOK\tSTEP\tAT\tRESULT", r.Steps, func(s usage.Step) []any {
			return []any{cmp.Or(shortDuration(s.Start), "0"), cmp.Or(shortDuration(s.Took), "0"), s.Kind, destination(s.Pod, s.Region, s.Provider), describeOutcome(s.Result, "", s.Status)}
		}) + describeComparison(r.Compared)
	}), "\n\n")
}

// describeComparison formats the times by which a request's region was chosen, or returns "" if there are none.
func describeComparison(compared []usage.Estimate) string {
	if len(compared) == 0 {
		return ""
	}
	const header = "REGION\tEXPECTED\tWAIT\tTRAVEL\tREADING\tGENERATION\tLATER TURNS\tEVICTION\tMARGIN"
	return "\n\n" + textTable(header, compared, func(e usage.Estimate) []string {
		terms := []usage.Duration{e.Wait, e.Travel, e.Reading, e.Generation, e.LaterTurns, e.Eviction, e.Margin}
		return append([]string{e.Region, cmp.Or(e.Excluded, shortDuration(e.Total), "0")}, mapSlice(terms, shortDuration)...)
	})
}

// spilloverReasons explains the values of [usage.Step.Why].
var spilloverReasons = map[string]string{
	string(soonest.ShorterWait):   "the request was expected to wait less there",
	string(soonest.FasterBatch):   "its pods were faster or ran fewer requests",
	string(soonest.CachedThere):   "its pods were expected to have the prompt cached",
	string(soonest.CacheRoom):     "its caches had more room for the conversation, or keep the shared text",
	string(soonest.QueueOverflow): "the local queue was too long",
	string(soonest.NoLocalPod):    "no local pod could serve the request",
	string(soonest.LocalTrouble):  "the request's pods were failing, stalled or about to stop",
}

func describeRequest(r *usage.Request) string {
	var lines []string
	add := func(label, value string) {
		if value != "" {
			lines = append(lines, fmt.Sprintf("%-10s %s", label+":", terminalCell(value)))
		}
	}
	region, model := r.Region, r.Model
	if r.SpilledFrom != "" {
		region += ", spilled over from " + r.SpilledFrom
	}
	if r.RequestedModel != r.Model {
		model += ", requested as " + r.RequestedModel
	}
	add("Request", r.ID)
	add("Region", region)
	add("Agent", r.Agent)
	add("Geography", r.Geography)
	add("Ended", r.Time.Local().Format(timeLayout))
	add("Outcome", describeOutcome(string(r.Outcome), r.Reason, r.Status))
	for _, s := range r.Steps {
		switch why := cmp.Or(spilloverReasons[s.Why], s.Why); {
		case why == "":
		case s.Result == core.EndNotStarted.String():
			add("Tried", s.Region+", because "+why+"; it did not start the request")
		default:
			add("Left for", s.Region+", because "+why)
		}
		if s.EngineError != "" {
			add("Error", destination(s.Pod, s.Region, s.Provider)+": "+s.EngineError)
		}
	}
	add("gRPC", r.GRPCStatus)
	add("Model", model)
	add("Route", r.Route)
	add("Key", r.Key)
	add("User", r.User)
	add("Client", r.Client)
	add("Trace", r.TraceID)
	if r.Total() > 0 {
		cached := fmt.Sprintf("%d cached", r.Cached)
		if r.CachedEstimated {
			cached = "about " + cached
		}
		tokens := fmt.Sprintf("%d input (%s), %d output", r.Input, cached, r.Output)
		if r.Estimated {
			tokens += ", estimated"
		}
		add("Tokens", tokens)
	}
	add("TTFT", shortDuration(r.TTFT))
	add("Took", shortDuration(r.Took))
	return strings.Join(lines, "\n")
}
