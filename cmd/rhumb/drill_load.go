package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/loadtest"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/simulations/campaign"
)

// drillLoad holds the flags of rhumb drill load.
type drillLoad struct {
	loadtest.Options
	keys              keyTarget
	bodyFile, keyFile string
	ownToken          string // the content of keyFile
	confirmed         bool
}

func newDrillLoad() *cobra.Command {
	var d drillLoad
	cmd := &cobra.Command{
		Use: "load MODEL", Short: "Prove what a model's pods can carry, with a load of low priority", Args: cobra.ExactArgs(1),
		Long: `Raise a load of low priority until a model's pods are full. Then print each
region's slots, throughput and time to first token, and whether the model survives
the loss of a region at its recorded peak. The test says what it will do, and
asks first. It stops by itself if users get errors or wait much longer than before.

Exits with 0 if the model survives, 1 if it does not or the command fails, and 3
if the verdict stays unproven.`,
		Example: `  rhumb drill load llama
  rhumb drill load llama --prompt-tokens 2000 --output-tokens 300 --region eu-west
  rhumb drill load resnet --body request.json`,
	}
	f := cmd.Flags()
	f.StringArrayVar(&d.Regions, "region", nil, "fill only this `region`; can be repeated (default: all that have the model)")
	f.IntVar(&d.Requests.Prompt, "prompt-tokens", 200, "length of each prompt, in `tokens`")
	f.IntVar(&d.Requests.Cached, "cached-tokens", 0, "`tokens` at the start that all prompts share, as in a conversation")
	f.IntVar(&d.Requests.Output, "output-tokens", 100, "length of each response, in `tokens`")
	f.StringVar(&d.bodyFile, "body", "", "`file` with a JSON request to send in place of chats")
	f.StringVar(&d.Requests.Path, "path", "", "URL `path` for --body (default: chosen by the request's fields)")
	f.BoolVar(&d.Caches, "caches", false, "also prove the size of the prefix caches, which evicts users' prompts")
	f.IntVar(&d.MaxClients, "max-requests", 0, "most `requests` to keep open in each region; 0 for no limit")
	f.DurationVar(&d.MaxDelay, "max-delay", 2*time.Second, "stop if users' first tokens come this `time` later, and twice as late, as before the test")
	f.StringVar(&d.URL, "url", "", "`URL` of the gateway (default: the address that each region reports)")
	f.StringVar(&d.keyFile, "key-file", "", "`file` with the API key to use, where this command cannot create one")
	f.BoolVar(&d.confirmed, "yes", false, "start without asking")
	d.keys.daemon = addAdminFlags(cmd)
	d.keys.addSigning(cmd)
	cmd.RunE = withClient(d.keys.daemon, d.run)
	return cmd
}

// complete checks the flags, and reads the key and the request.
func (d *drillLoad) complete(cmd *cobra.Command, model string) (err error) {
	const maxBody, maxTokens = 64 << 20, 1 << 24
	d.Model = model
	if d.keyFile != "" {
		if d.ownToken, err = userfile.ReadLine(d.keyFile); err != nil {
			return fmt.Errorf("--key-file: %w", err)
		}
	}
	r := &d.Requests
	given := cmd.Flags().Changed
	switch {
	case r.Prompt < 0 || r.Output < 1 || max(r.Prompt, r.Output) > maxTokens:
		return fmt.Errorf("--prompt-tokens must be from 0 to %d, and --output-tokens from 1", maxTokens)
	case r.Cached < 0 || r.Cached > r.Prompt:
		return fmt.Errorf("--cached-tokens %d: must be from 0 to the %d of --prompt-tokens", r.Cached, r.Prompt)
	case d.MaxClients < 0 || d.MaxDelay < 0:
		return errors.New("--max-requests and --max-delay must not be negative")
	case given("path") && (!given("body") || !strings.HasPrefix(r.Path, "/")):
		return errors.New("--path needs --body, and starts with a slash")
	case !given("body"):
		return nil
	case d.Caches || given("prompt-tokens") || given("cached-tokens") || given("output-tokens"):
		return errors.New("--body is the whole request; leave out --caches and the numbers of tokens")
	}
	if r.Body, err = userfile.Read(d.bodyFile, maxBody); err != nil {
		return fmt.Errorf("--body: %w", err)
	}
	if r.Path == "" {
		r.Path = loadtest.PathFor(model, r.Body)
	}
	return nil
}

func (d *drillLoad) run(cmd *cobra.Command, c *adminclient.Client, args []string) error {
	if err := d.complete(cmd, args[0]); err != nil {
		return badInput{err}
	}
	var fleet adminapi.Overview
	if err := c.Get(cmd.Context(), "/api/v1/overview", &fleet); err != nil {
		if adminclient.HasStatus(err, http.StatusNotFound) {
			return badInput{errors.New("the daemon at the admin address is a fleet's agent; choose a director with --admin")}
		}
		return err
	}
	plan, err := loadtest.NewPlan(d.Options, &fleet, d.keys.daemon.Address)
	if err != nil {
		return badInput{err}
	}
	env := &loadtest.Environment{Admin: c}
	plan.Simulate = func(ctx context.Context) (*drillverdict.Answer, error) {
		cmd.PrintErrln("simulating the loss of each region")
		campaign.Collect(drillMemory)
		recorded, err := fetchFleetLayout(ctx, c, time.Now().Add(-peaks.Lookback), nil)
		if err != nil {
			return nil, err
		}
		return simulateModel(ctx, recorded, plan.Served())
	}
	if env.TLS, err = trustPrivateCA(d.keys.fleet, d.keys.daemon.CAFile); err != nil {
		return badInput{err}
	}
	cmd.PrintErrln(plan)
	switch {
	case d.confirmed:
	case !canAsk(cmd):
		return badInput{errors.New("nothing was sent; add --yes to start the test without a terminal")}
	case !confirm(cmd, "Start?"):
		return errors.New("nothing was sent")
	}
	return d.withToken(cmd, plan, env, func(token string) error { return runLoadTest(cmd, plan, env, token) })
}

// withToken calls use with the operator's token, with none, or else with that of a temporary key. Creating a first key would
// lock out the users of a gateway that needs none.
func (d *drillLoad) withToken(cmd *cobra.Command, plan *loadtest.Plan, env *loadtest.Environment, use func(token string) error) error {
	if d.keyFile != "" {
		if err := plan.CheckKey(cmd.Context(), env, d.ownToken); err != nil {
			return badInput{fmt.Errorf("--key-file: %w", err)}
		}
		return use(d.ownToken)
	}
	if err := use(""); !errors.Is(err, loadtest.ErrNeedsKey) {
		return err
	}
	hasKey := false
	err := d.keys.withKeys(func(ctx context.Context, s store, _ []string) error {
		return plan.WithKey(ctx, s, func(token string) error {
			hasKey = true
			return use(token)
		})
	})(cmd, nil)
	if !hasKey {
		return fmt.Errorf("%w; pass one of your own with --key-file, because this command could not create one:\n%w", loadtest.ErrNeedsKey, err)
	}
	return err
}

func runLoadTest(cmd *cobra.Command, plan *loadtest.Plan, env *loadtest.Environment, token string) error {
	const printEvery = 10 * time.Second // without a terminal
	bar := newBar(cmd.ErrOrStderr())
	var printed time.Time
	env.Progress = func(stage, line string) {
		bar.setLine(stage + ": " + line)
		if bar.w == nil && time.Since(printed) >= printEvery {
			printed = time.Now()
			cmd.PrintErrln(stage + ": " + line)
		}
	}
	result, err := plan.Run(cmd.Context(), env, token)
	bar.clear()
	if err != nil {
		err = oneLine{err}
	}
	if result == nil {
		return err
	}
	return errors.Join(show(cmd, result), err)
}

// oneLine is an error that may quote an engine, made safe for a terminal.
type oneLine struct{ error }

func (e oneLine) Error() string { return terminalCell(strings.ReplaceAll(e.error.Error(), "\n", "; ")) }

// Unwrap returns the underlying error.
func (e oneLine) Unwrap() error { return e.error }

// trustPrivateCA returns a configuration that also trusts the fleet's private CA, or else another one. It returns nil if there is neither.
// The private CA is beside the fleet's certificate on an operator's machine, and among the member's files on a joined machine.
func trustPrivateCA(fleetCert, other string) (*tls.Config, error) {
	name := filepath.Base(scaffold.CAFile)
	ca := filepath.Join(filepath.Dir(cmp.Or(fleetCert, scaffold.Dir(home.FleetDir("")).Keys().FleetCert())), name)
	if member, err := home.JoinedDir(); err == nil && home.IsAbsent(ca) && other == "" {
		ca = filepath.Join(member, name)
	}
	if home.IsAbsent(ca) {
		ca = other
	}
	if ca == "" {
		return nil, nil //nolint:nilnil // the system's roots
	}
	return config.TrustAlso(ca)
}
