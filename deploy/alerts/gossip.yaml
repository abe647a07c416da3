# Prometheus alerts on gossip between the members of a fleet.
groups:
  - name: rhumb-gossip
    rules:
      - alert: RhumbRegionSilent
        # A region is silent after four missed 0.5 s heartbeats; 5 s rules out ordinary packet
        # loss.
        expr: min by (region) (rhumb_gossip_status_age_seconds) > 5
        for: 10s
        labels: {severity: page}
        annotations:
          summary: "No director is receiving status updates from {{ $labels.region }}"
          do: "Check that the region's agents are alive (rhumb status members) and reachable from the directors."
      - alert: RhumbStatusesLate
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(rhumb_gossip_status_reached_age_seconds_bucket[5m]))) > 1.2
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The 99th percentile of status age at {{ $labels.instance }} exceeds 1.2 s"
          do: "Check for packet loss between regions and for a backlog in rhumb_gossip_queue_length."
      - alert: RhumbMembersDisagree
        expr: sum by (instance) (rhumb_gossip_views{result!="agrees"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Some members' view of the fleet differs from that of {{ $labels.instance }}"
          do: "Run rhumb status members to see which members differ and how."
      - alert: RhumbMembersMissing
        # Fewer members than at the past hour's peak, not counting graceful departures. A restarted
        # member rejoins within a minute, even at a new address.
        expr: >-
          sum by (instance, role) (rhumb_gossip_members{state="alive"}) + sum by (instance, role) (rhumb_gossip_members{state="left"})
          < sum by (instance, role) (max_over_time(rhumb_gossip_members{state="alive"}[1h]))
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has lost contact with members of role {{ $labels.role }}"
          do: "Run rhumb status members to list dead members, then check whether they crashed or are unreachable."
      - alert: RhumbForgery
        expr: sum by (instance, reason) (increase(rhumb_gossip_refused_total{reason=~"forged|name|role|grant"}[10m])) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} rejected forged or unauthorized gossip records ({{ $labels.reason }})"
          do: "The log shows the signer and the claimed identity. If a certificate was stolen, run rhumb keygen revoke."
      - alert: RhumbGossipDropped
        expr: sum by (instance, queue) (rate(rhumb_gossip_dropped_total[5m])) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is dropping messages from gossip queue {{ $labels.queue }}"
          do: "Check the instance for CPU saturation and for unreachable peers."
