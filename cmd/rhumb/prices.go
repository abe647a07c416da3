package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func newPrices() *cobra.Command {
	var f changeFlags
	group := newGroup("prices", "Set, list and remove the prices of models")
	group.Long = "Manage the prices from which costs and budgets are counted.\n\n" + targetHelp
	f.addTargetFlags(group)
	group.AddCommand(newPricesSet(&f), newPricesRemove(&f), &cobra.Command{
		Use: "list", Short: "List the prices per million tokens", Args: cobra.NoArgs,
		RunE: f.withRecords(func(ctx context.Context, s store, _ []string) error {
			all, warnings, err := access.ListPrices(ctx, s)
			if err != nil {
				return err
			}
			s.cmd.PrintErr(terminalWarnings(warnings))
			return show(s.cmd, priceList(all))
		}),
	})
	return group
}

const priceProviderHelp = "`name` of the hosted provider that the price is for"

func newPricesSet(f *changeFlags) *cobra.Command {
	var item budget.Item
	var price budget.Price
	var past correctionFlags
	cmd := &cobra.Command{
		Use: "set MODEL", Short: "Set the price of a model", Args: cobra.ExactArgs(1),
		Long: `Set what a million tokens of a model cost from now on. Amounts have no currency,
and 0 is free. Here --output is a price; -o selects the format.

With --since, the price also replaces those of the past, in reports and in this
month's budgets. The command first shows the change for each team, and in a
terminal asks before it applies that. It is safe to repeat.`,
		Example: "  rhumb prices set llama --input 0.20 --cached 0.02 --output 0.60\n  rhumb prices set llama --provider acme --input 0.90 --output 0.90\n" +
			"  rhumb prices set llama --input 0.20 --output 0.60 --since 2026-12-01",
		RunE: f.withRecords(func(ctx context.Context, s store, args []string) error {
			flags := s.cmd.Flags()
			if !flags.Changed("input") || !flags.Changed("output") {
				return badInput{errors.New("a price needs both --input and --output; write 0 for tokens that are free")}
			}
			if !flags.Changed("cached") {
				price.Cached = price.Input
			}
			item.Model = core.ModelName(args[0])
			if flags.Changed("since") {
				return past.correct(ctx, s, item, price)
			}
			if past.dryRun {
				return badInput{errors.New("--dry-run needs --since; without that, no recorded cost changes")}
			}
			receipt, err := access.SetPrice(ctx, s, item, price)
			if err != nil {
				return err
			}
			return s.report(fmt.Sprintf("a million tokens of %s now cost: %s", item, budget.Describe(price)), receipt)
		}),
	}
	addMoney := func(to *usage.Money, name, help string) {
		cmd.Flags().Func(name, help, func(text string) (err error) {
			*to, err = parseMoneyFlag(text)
			return err
		})
	}
	addMoney(&price.Input, "input", "`cost` of a million input tokens")
	addMoney(&price.Cached, "cached", "`cost` of a million cached input tokens (default: that of --input)")
	addMoney(&price.Output, "output", "`cost` of a million output tokens")
	cmd.Flags().StringVar(&past.since, "since", "", "first `day` to correct, in UTC: "+daySyntax)
	cmd.Flags().BoolVar(&past.dryRun, "dry-run", false, "only show what --since would change")
	cmd.Flags().StringP("format", "o", "text", "`format` of the output: text or json")
	cmd.Flags().StringVar(&item.Provider, "provider", "", priceProviderHelp)
	f.addSigning(cmd)
	return cmd
}

func newPricesRemove(f *changeFlags) *cobra.Command {
	var item budget.Item
	cmd := &cobra.Command{
		Use: "remove MODEL", Short: "Remove the price of a model", Args: cobra.ExactArgs(1),
		Long:    "Remove a price. Keys under a budget cannot use a model that has none.",
		Example: "  rhumb prices remove llama",
		RunE: f.withRecords(func(ctx context.Context, s store, args []string) error {
			item.Model = core.ModelName(args[0])
			receipt, err := access.RemovePrice(ctx, s, item)
			if err != nil {
				return err
			}
			return s.report("removed the price of "+item.String(), receipt)
		}),
	}
	cmd.Flags().StringVar(&item.Provider, "provider", "", priceProviderHelp)
	f.addSigning(cmd)
	return cmd
}

// priceList is the output of rhumb prices list.
type priceList []access.Price

// String formats a table with one row per price.
func (all priceList) String() string {
	if len(all) == 0 {
		return "there are no prices"
	}
	return textTable("MODEL\tINPUT\tCACHED\tOUTPUT\tBY\tSINCE", all, func(p access.Price) []any {
		name, at := printable(budget.Item{Model: p.Model, Provider: p.Provider}.String()), since(p.Origin)
		if p.Unreadable {
			return []any{name, "(unreadable)", "", "", p.By, at}
		}
		return []any{name, p.Input, p.Cached, p.Output, p.By, at}
	})
}
