package main

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// noValue is the value of a flag that removes a budget, a team or the providers.
const noValue = "none"

// limitScope distinguishes two sets of limit flags in their names and help.
type limitScope struct{ prefix, owner string }

var (
	ownLimits  = limitScope{}
	userLimits = limitScope{prefix: "user-", owner: "each user's "}
)

// addLimitFlags adds the flags for the limits that keys, teams and users have in common.
func addLimitFlags(flags *pflag.FlagSet, of limitScope, l *quota.Limits) {
	flags.Int64Var(&l.RequestsPerMinute, of.prefix+"requests-per-minute", 0, of.owner+"limit on `requests` per minute across the fleet; 0 for no limit")
	flags.Int64Var(&l.ConcurrentStreams, of.prefix+"concurrent-streams", 0, of.owner+"limit on `requests` in progress across the fleet; 0 for no limit")
	flags.Int64Var(&l.TokensPerMinute, of.prefix+"tokens-per-minute", 0, of.owner+"limit on input and output `tokens` per minute across the fleet; 0 for no limit")
	flags.Int64Var(&l.TokensPerDay, of.prefix+"tokens-per-day", 0, of.owner+"limit on input and output `tokens` per UTC day across the fleet; 0 for no limit")
	flags.Int64Var(&l.TokensPerMonth, of.prefix+"tokens-per-month", 0, of.owner+"limit on input and output `tokens` per UTC calendar month across the fleet; 0 for no limit")
	flags.Func(of.prefix+"budget", of.owner+"limit on the `cost` per UTC calendar month, in the unit of rhumb prices; none for no limit", func(text string) (err error) {
		l.Budget, err = parseBudget(text)
		return err
	})
}

// limitSetters returns a function for each of those flags that was given, which copies its limit.
func limitSetters(flags *pflag.FlagSet, of limitScope, given quota.Limits) map[string]func(*quota.Limits) {
	setters := map[string]func(*quota.Limits){
		"requests-per-minute": func(l *quota.Limits) { l.RequestsPerMinute = given.RequestsPerMinute },
		"concurrent-streams":  func(l *quota.Limits) { l.ConcurrentStreams = given.ConcurrentStreams },
		"tokens-per-minute":   func(l *quota.Limits) { l.TokensPerMinute = given.TokensPerMinute },
		"tokens-per-day":      func(l *quota.Limits) { l.TokensPerDay = given.TokensPerDay },
		"tokens-per-month":    func(l *quota.Limits) { l.TokensPerMonth = given.TokensPerMonth },
		"budget":              func(l *quota.Limits) { l.Budget = given.Budget },
	}
	maps.DeleteFunc(setters, func(name string, _ func(*quota.Limits)) bool { return !flags.Changed(of.prefix + name) })
	return setters
}

func parseBudget(text string) (usage.Money, error) {
	if text == noValue {
		return 0, nil
	}
	amount, err := parseMoneyFlag(text)
	if err == nil && amount == 0 {
		return 0, errors.New("a budget must be above 0, which is also what a shell leaves of $50; write none for no limit")
	}
	return amount, err
}

func parseMoneyFlag(text string) (usage.Money, error) {
	if strings.HasPrefix(text, "--") {
		return 0, errors.New("the amount is missing, perhaps because the shell took a $ for a variable; write it with no currency")
	}
	return budget.ParseMoney(text)
}

// formatLimits lists limits by their names in the keys file.
func formatLimits(limits map[string]float64) string {
	return joinOr(mapSlice(slices.Sorted(maps.Keys(limits)), func(name string) string {
		return name + "=" + strconv.FormatFloat(limits[name], 'f', -1, 64)
	}), noValue)
}
