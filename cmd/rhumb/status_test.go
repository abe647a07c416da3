package main

import (
	"strings"
	"testing"
)

// Warnings about ignored RTTs appear below the table, where the remedy fits.
func TestStatusRTTWarning(t *testing.T) {
	all := make(regionList, 2)
	all[0].ID, all[1].ID, all[1].Doubt = "eu-west", "us-east", "most of its clients seem near"
	if got := all.String(); !strings.HasSuffix(got, "\n\nus-east: most of its clients seem near.") || strings.Contains(got, "\neu-west:") {
		t.Error(got)
	}
}
