package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// splitUnits holds the values of --split-by.
var splitUnits = []string{names.ByConversation: "conversation", names.ByRequest: "request", names.ByKey: "key"}

func newRoutes() *cobra.Command {
	var f changeFlags
	group := newGroup("routes", "Set, list and remove model aliases and splits")
	group.Long = "Manage model aliases and splits.\n\n" + targetHelp
	f.addTargetFlags(group)
	remove := &cobra.Command{
		Use: "remove NAME", Short: "Remove a route", Args: cobra.ExactArgs(1),
		Long:    "Remove a route that rhumb routes set has made. A route of the same name in\nagent.routes then applies again.",
		Example: "  rhumb routes remove chat",
		RunE:    f.withRecords(removeRoute),
	}
	f.addSigning(remove)
	group.AddCommand(newRoutesSet(&f), remove, &cobra.Command{
		Use: "list", Short: "List the routes that operators have set", Args: cobra.NoArgs, Example: "  rhumb routes list", RunE: f.withRecords(listRoutes),
	})
	return group
}

// routeFlags holds the settings of a route other than its targets.
type routeFlags struct {
	host, splitBy, fallback string
	fallbackWait            time.Duration
	sameModel               bool
}

func newRoutesSet(f *changeFlags) *cobra.Command {
	var settings routeFlags
	cmd := &cobra.Command{
		Use: "set NAME MODEL[/versions/N][=WEIGHT]...", Short: "Send a model name to other models in all regions", Args: cobra.MinimumNArgs(2),
		Long: `Make NAME an alias of one model, or split its requests between several by weight.
This replaces the whole route, and overrides one of that name in agent.routes.
Without --same-model, embeddings never fall back, and a split refuses them unless
NAME is one of its models, which then serves them all.`,
		Example: "  rhumb routes set chat llama-8b=90 llama-8b-tuned=10\n  rhumb routes set gpt-4o llama-70b --fallback llama-8b",
		RunE: f.withRecords(func(ctx context.Context, s store, args []string) error {
			r, err := settings.parse(args[0], args[1:])
			if err != nil {
				return badInput{fmt.Errorf("rhumb routes set: %w", err)}
			}
			if err := checkTargets(ctx, s, &r, f.force); err != nil {
				return err
			}
			return setRoute(ctx, s, r)
		}),
	}
	f.addSigning(cmd)
	cmd.Flags().StringVar(&settings.host, "host", "", "the alias's DNS `label` (default: derived from NAME)")
	cmd.Flags().StringVar(&settings.splitBy, "split-by", splitUnits[0], "`unit` that a split keeps together: conversation, request or key")
	cmd.Flags().StringVar(&settings.fallback, "fallback", "", "`model` that serves a request if no pod of the chosen one can take it")
	cmd.Flags().DurationVar(&settings.fallbackWait, "fallback-wait", 2*time.Second, "`time` to wait for a slot before using the fallback")
	cmd.Flags().BoolVar(&settings.sameModel, "same-model", false, "state that all these models have the same weights, so that each may serve embeddings")
	cmd.Flags().BoolVar(&f.force, "force", false, "apply even if no region has pods for a target")
	return cmd
}

func (f *routeFlags) parse(name string, targets []string) (names.Route, error) {
	r := names.Route{Name: core.ModelName(name), Host: f.host, Fallback: core.ModelName(f.fallback), SameModel: f.sameModel}
	unit := slices.Index(splitUnits, f.splitBy)
	switch label := cmp.Or(f.host, r.Name.Label()); {
	case unit < 0:
		return r, fmt.Errorf("--split-by %s: want conversation, request or key", f.splitBy)
	case f.fallbackWait <= 0 || f.fallbackWait > time.Hour:
		return r, fmt.Errorf("--fallback-wait %s: want more than 0 and at most 1h", f.fallbackWait)
	case core.RegionID(label).Validate() != nil || core.ReservedLabel(label) != "":
		return r, fmt.Errorf("the DNS label %q is invalid or reserved; choose another with --host", label)
	}
	if r.SplitBy = names.Unit(unit); r.Fallback != "" {
		r.FallbackWait = f.fallbackWait
	}
	for _, text := range targets {
		t, err := parseTarget(text, len(targets) > 1)
		if err != nil {
			return r, err
		}
		r.Targets = append(r.Targets, t)
	}
	return r, r.Validate()
}

func parseTarget(text string, needsWeight bool) (t names.Target, err error) {
	model, weight, weighted := strings.Cut(text, "=")
	model, version, versioned := strings.Cut(model, "/versions/")
	t.Model, t.Weight = core.ModelName(model), 1
	if weighted || needsWeight {
		if t.Weight, err = strconv.Atoi(strings.TrimSuffix(weight, "%")); err != nil {
			return t, fmt.Errorf("the target %q needs a whole number as its weight, like %s=10", text, model)
		}
	}
	if versioned {
		if t.Version, err = strconv.Atoi(version); err != nil {
			return t, fmt.Errorf("the target %q needs a whole number as its version, like %s/versions/2", text, model)
		}
	}
	return t, nil
}

func setRoute(ctx context.Context, s store, r names.Route) error {
	var replaced string
	receipt, err := s.Change(ctx, changeset.Route, string(r.Name), func(current *changeset.Change) (any, error) {
		replaced = ""
		if current != nil && !current.Remove {
			old := describeRoute(current)
			replaced = fmt.Sprintf("\nreplaces %s, set by %s at %s", old.summary(), old.By, old.At.Local().Format(timeLayout))
		}
		return r, nil
	})
	if err != nil {
		return err
	}
	receipt.Warnings = append(receipt.Warnings, access.CheckRoutePrices(ctx, s, r.Name)...)
	return s.report(fmt.Sprintf("%s goes to %s%s", r.Name, infoOf(&r).summary(), replaced), receipt)
}

// checkTargets refuses a route that would fail requests because a target is an alias or, unless forced, has no pods.
func checkTargets(ctx context.Context, s store, r *names.Route, force bool) error {
	others, err := s.Records(ctx, changeset.Route)
	if err != nil {
		return err
	}
	table, err := access.ReadNames(ctx, s.Fetch)
	if err != nil && !force {
		return err
	}
	table = table.WithRoutes(others.Routes())
	for _, t := range append(slices.Clone(r.Targets), names.Target{Model: r.Fallback}) {
		if table.IsAlias(t.Model) {
			return badInput{fmt.Errorf("%q is an alias, and a route cannot lead to another route; name the engine's model", t.Model)}
		}
	}
	if force {
		return nil
	}
	var all []adminapi.Region
	err = s.Fetch(ctx, regionsPath, &all)
	if errors.Is(err, access.ErrNoGateway) {
		return nil
	}
	if adminclient.HasStatus(err, http.StatusNotFound) {
		return badInput{errors.New("only a director can check that the targets have pods; point --admin at one, or use --force")}
	} else if err != nil {
		return err
	}
	var served []string
	for _, region := range all {
		for _, m := range region.Models {
			if m.Pods > 0 && time.Duration(region.StatusAge*float64(time.Millisecond)) <= maxStatusAge {
				served = append(served, m.Name)
			}
		}
	}
	for _, model := range usedModels(r) {
		if slices.Contains(served, string(table.Canonical(model))) {
			continue
		}
		remedy := "start some first, or use --force"
		if near := spelling.Nearest(string(model), served); near != "" {
			remedy = "did you mean " + near + "? If not, " + remedy
		}
		return fmt.Errorf("no region has pods for %q, so its requests would fail; %s", model, remedy)
	}
	return nil
}

// usedModels returns the models to which a route sends requests.
func usedModels(r *names.Route) (used []core.ModelName) {
	for _, t := range r.Targets {
		if t.Weight > 0 {
			used = append(used, t.Model)
		}
	}
	if r.Fallback != "" {
		used = append(used, r.Fallback)
	}
	return used
}

func removeRoute(ctx context.Context, s store, args []string) error {
	receipt, err := s.Change(ctx, changeset.Route, args[0], func(current *changeset.Change) (record any, err error) {
		if current == nil {
			err = fmt.Errorf("no operator has set a route %q; see rhumb routes list, or edit agent.routes", args[0])
		}
		return nil, err
	})
	if err != nil {
		return err
	}
	receipt.Warnings = append(receipt.Warnings, access.CheckRoutePrices(ctx, s, core.ModelName(args[0]))...)
	return s.report("removed the route "+args[0], receipt)
}

func listRoutes(ctx context.Context, s store, _ []string) error {
	all, err := s.Records(ctx, changeset.Route)
	if err != nil {
		return err
	}
	list := routeList{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, describeRoute(new(all[name])))
	}
	return show(s.cmd, list)
}

// routeInfo is one route in the output of rhumb routes list.
type routeInfo struct {
	Name string `json:"name"`
	// Targets are in the form that rhumb routes set takes. They are absent if this release cannot read the route.
	Targets   []string  `json:"targets,omitempty"`
	SplitBy   string    `json:"split_by,omitempty"`
	Fallback  string    `json:"fallback,omitempty"`
	SameModel bool      `json:"same_model,omitempty"`
	Host      string    `json:"host,omitempty"`
	By        string    `json:"by"`
	At        time.Time `json:"at"`
}

func describeRoute(c *changeset.Change) routeInfo {
	var r names.Route
	var info routeInfo
	if c.ReadRecord(&r) == nil && r.Validate() == nil {
		info = infoOf(&r)
	}
	info.Name, info.By, info.At = c.Name, c.By, c.At
	return info
}

func infoOf(r *names.Route) routeInfo {
	info := routeInfo{Fallback: string(r.Fallback), SameModel: r.SameModel, Host: r.Host}
	if r.SplitBy != names.ByConversation && int(r.SplitBy) < len(splitUnits) {
		info.SplitBy = splitUnits[r.SplitBy]
	}
	for _, t := range r.Targets {
		text := string(t.Model)
		if t.Version != 0 {
			text += "/versions/" + strconv.Itoa(t.Version)
		}
		if len(r.Targets) > 1 {
			text += "=" + strconv.Itoa(t.Weight)
		}
		info.Targets = append(info.Targets, text)
	}
	return info
}

// summary returns the arguments of rhumb routes set that follow the name.
func (r routeInfo) summary() string {
	text := cmp.Or(strings.Join(r.Targets, " "), "(unreadable)")
	for _, flag := range [][2]string{{"--split-by", r.SplitBy}, {"--fallback", r.Fallback}, {"--host", r.Host}} {
		if flag[1] != "" {
			text += " " + flag[0] + " " + flag[1]
		}
	}
	if r.SameModel {
		text += " --same-model"
	}
	return text
}

// routeList is the output of rhumb routes list.
type routeList []routeInfo

// String formats a table with one row per route.
func (all routeList) String() string {
	if len(all) == 0 {
		return "no operator has set a route; those in agent.routes are not listed"
	}
	return textTable("NAME\tGOES TO\tBY\tSINCE", all, func(r routeInfo) []any {
		return []any{r.Name, r.summary(), r.By, r.At.Local().Format(timeLayout)}
	})
}
