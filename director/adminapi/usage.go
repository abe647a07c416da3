package adminapi

import "github.com/rhumb-lb/rhumb/internal/billing/usage"

// Usage is the response to GET /api/v1/usage. Agents serve the same format for their own requests.
type Usage = usage.Report

// UsageRow is one row of a [Usage].
type UsageRow = usage.Row
