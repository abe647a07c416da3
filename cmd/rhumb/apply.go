package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// applier is one run of rhumb apply.
type applier struct {
	changeFlags
	dryRun, prune, showTokens, skipRevoked bool

	name string
	file *accessfile.File
}

func newApply() *cobra.Command {
	var a applier
	cmd := &cobra.Command{
		Use: "apply FILE", Short: "Make the policy match a file", Args: cobra.ExactArgs(1),
		Long: `Make keys, teams, prices, routes, the offered models and the zone's rules match
a file, or standard input if FILE is -. rhumb export writes such a file; see
docs/apply.md. The command works on the same gateway or fleet as rhumb teams.

It checks the whole file, and prints the differences and the clients that they
reroute, before it changes anything. It is safe to repeat. It never revives a
revoked key or loosens what a command has tightened, and restores a pruned key
only if the file says disabled: false.`,
		Example: "  rhumb apply access.yaml --dry-run\n  rhumb apply access.yaml --prune",
		RunE: func(cmd *cobra.Command, args []string) error {
			collectLess()
			if err := a.read(args[0], cmd.InOrStdin()); err != nil { // before the command takes the rights of a gateway's owner
				return badInput{err}
			}
			return a.withRecords(a.apply)(cmd, args)
		},
	}
	a.addTargetFlags(cmd)
	a.addSigning(cmd)
	a.wait = time.Minute // agents verify every change
	cmd.Flag("wait").DefValue = a.wait.String()
	cmd.Flags().BoolVar(&a.dryRun, "dry-run", false, "only check the file, and print the differences and their effect")
	cmd.Flags().BoolVar(&a.prune, "prune", false, "remove what the file's lists lack; rhumb keys enable restores such a key")
	cmd.Flags().BoolVar(&a.showTokens, "show-tokens", false, "print the tokens of new keys; otherwise get them with rhumb keys rotate")
	cmd.Flags().BoolVar(&a.skipRevoked, "skip-revoked", false, "only warn of listed keys and tokens that were revoked or pruned, and succeed")
	cmd.Flags().BoolVar(&a.force, "force", false, "apply even if no region has pods for a route's target")
	return cmd
}

func (a *applier) read(path string, stdin io.Reader) (err error) {
	var text []byte
	if path == "-" {
		a.name = "standard input"
		text, err = readPiped(stdin, accessfile.MaxSize)
	} else {
		a.name = path
		text, err = userfile.Read(path, accessfile.MaxSize)
	}
	if err == nil {
		a.file, err = accessfile.Parse(a.name, text)
	}
	return err
}

func readPiped(stdin io.Reader, limit int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(stdin, limit+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read standard input: %w", err)
	case int64(len(text)) > limit:
		return nil, fmt.Errorf("standard input has more than %d MiB; apply it in parts", limit>>20)
	case len(bytes.TrimSpace(text)) == 0:
		return nil, errors.New("standard input is empty; with kubectl exec or docker exec, pass -i")
	}
	return text, nil
}

func (a *applier) apply(ctx context.Context, s store, _ []string) error {
	now, err := s.Snapshot(ctx)
	if err != nil {
		return err
	}
	plan, err := a.file.Plan(now, a.prune)
	if err != nil {
		return badInput{err}
	}
	warnings, err := a.check(ctx, s, plan.Edits)
	if err != nil {
		return err
	}
	effect, doubts, err := access.PreviewZone(ctx, s, plan.Edits)
	if err != nil {
		return err
	}
	warnings = append(warnings, doubts...)
	commit, tokens, err := a.prepare(s, now, plan)
	if err != nil {
		return err
	}
	if a.skipRevoked {
		for _, d := range plan.Obstacles {
			warnings = append(warnings, d.Ref.String()+": "+d.Error)
		}
		plan.Obstacles = nil
	}
	noteLastUse(ctx, s, plan.Differences)
	out := a.newReport(plan, tokens)
	out.Effect = effect
	if !wantsJSON(s.cmd) { // tokens are shown before they are saved, so that an interruption loses none
		if _, err := io.WriteString(s.cmd.OutOrStdout(), out.preface()); err != nil {
			return err
		}
	}
	s.cmd.PrintErr(terminalWarnings(append(warnings, plan.Warnings...)))
	if a.dryRun {
		return errors.Join(show(s.cmd, out), a.mismatch(plan))
	}
	// Without edits, this still confirms those of an interrupted run.
	receipt, err := commit(ctx)
	if err == nil && len(plan.Edits) > 0 && !receipt.Uncontested {
		err = a.verify(ctx, s, plan, now.State)
	}
	if err != nil {
		return errors.Join(show(s.cmd, out), fmt.Errorf("%w; run the command again to apply the rest%s", err, out.tokenDoubt()))
	}
	out.Saved, out.Delivery, out.Applied = true, receipt.Delivery, receipt.Applied
	out.where = s.keyNotes(&access.KeyResult{Receipt: receipt})
	return errors.Join(show(s.cmd, out), receipt.Unconfirmed, a.mismatch(plan))
}

// verify reads the store again, because another member may have taken another run's changes at the same time.
func (a *applier) verify(ctx context.Context, s store, plan *accessfile.Plan, before access.State) error {
	after, err := s.Snapshot(ctx)
	if err != nil {
		return fmt.Errorf("the changes were saved, but could not be checked: %w", err)
	}
	if refs := a.file.Overtaken(plan, before, after.State, a.prune); len(refs) > 0 {
		return fmt.Errorf("this run has lost to another, which changed %s at the same time", access.SomeOf(mapSlice(refs, access.Ref.String)))
	}
	return nil
}

// mismatch returns an error if the store differs from the file even after all edits.
func (a *applier) mismatch(plan *accessfile.Plan) error {
	var err error
	if len(plan.Obstacles) > 0 {
		names := mapSlice(plan.Obstacles, func(d accessfile.Difference) string { return d.Ref.String() })
		err = fmt.Errorf("%s cannot be applied for %s: %s", a.name, access.SomeOf(names), plan.Obstacles[0].Error)
	}
	if plan.Unpruned != nil {
		err = errors.Join(err, fmt.Errorf("keys that %s lacks may remain, because %w", a.name, plan.Unpruned))
	}
	return err
}

// noteLastUse says when each key that is to be pruned was last used.
func noteLastUse(ctx context.Context, s store, differences []accessfile.Difference) {
	isPrunedKey := func(d accessfile.Difference) bool { return d.Action == accessfile.Remove && d.Kind == changeset.Key }
	if !slices.ContainsFunc(differences, isPrunedKey) {
		return
	}
	lastUse := access.LastUse(ctx, s)
	for i, d := range differences {
		if isPrunedKey(d) {
			differences[i].LastUsed = cmp.Or(lastUse[d.Name], access.UnknownUse)
		}
	}
}

// check makes the checks of rhumb keys, teams, prices and routes.
func (a *applier) check(ctx context.Context, s store, edits []access.Edit) (warnings []string, err error) {
	preview := access.NewPreview(s.Store, edits)
	s.Store = preview
	for _, e := range edits {
		if r, isRoute := e.Record.(names.Route); isRoute {
			if err := checkTargets(ctx, s, &r, a.force); err != nil {
				return nil, fmt.Errorf("%s:%d: %s: %w", a.name, a.file.Line(e.Ref), e.Ref, err)
			}
		}
	}
	return preview.Check(ctx)
}

// prepare makes the new keys' tokens, and checks that the store can take the edits.
func (a *applier) prepare(s store, now *access.Snapshot, plan *accessfile.Plan) (commit access.Commit, tokens []accessfile.Token, err error) {
	if !a.dryRun {
		if tokens, err = plan.Mint(s.Mint); err != nil {
			return nil, nil, err
		}
	}
	commit, err = now.Prepare(plan.Edits)
	return commit, tokens, err
}
