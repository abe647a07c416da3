"use strict";
// Draws the charts of each run. The page's tables hold the same data for
// screen readers, which skip the charts; without this script only the pictures are missing.
(() => {
  const runs = JSON.parse(document.getElementById("runs").textContent);
  const css = name => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
  const region = i => css("--r" + (i % 8));
  const height = 170;
  const axisSize = 64, right = 14;

  // Shades the spans of the faults behind a chart.
  const faults = run => ({
    hooks: {
      drawClear: u => {
        u.ctx.save();
        u.ctx.fillStyle = css("--fault");
        for (const f of run.faults) {
          const from = Math.max(u.valToPos(f.from, "x", true), u.bbox.left);
          const to = Math.min(u.valToPos(f.to, "x", true), u.bbox.left + u.bbox.width);
          u.ctx.fillRect(from, u.bbox.top, Math.max(to - from, 2), u.bbox.height);
        }
        u.ctx.restore();
      },
    },
  });

  const axes = unit => [
    { stroke: css("--soft"), grid: { stroke: css("--line"), width: 1 }, values: (_, all) => all.map(v => v + " s") },
    { stroke: css("--soft"), grid: { stroke: css("--line"), width: 1 }, size: axisSize, values: (_, all) => all.map(v => v == null ? "" : unit(v)) },
  ];

  const draw = (at, run, series, data, unit, more) => {
    const u = new uPlot({
      width: at.clientWidth, height, padding: [8, right, 0, 0],
      cursor: { sync: { key: run.drill }, drag: { x: true, y: false } },
      scales: { x: { time: false }, y: { range: (_, low, high) => [0, Math.max(high, more.least) * 1.05] } },
      axes: axes(unit), plugins: [faults(run)], ...more.options,
      series: [{ label: "second" }, ...series],
    }, [run.second, ...data], at);
    return () => u.destroy();
  };

  // The maximum over all runs of a drill, so that their charts share a scale.
  const top = (run, lists) => Math.max(...runs.filter(r => r.drill === run.drill).flatMap(r => lists(r).flat()).map(v => v ?? 0));

  const ttft = (at, run) => {
    const value = (_, v) => v == null ? "-" : v + " ms";
    return draw(at, run, [
      { label: "p50", stroke: css("--p50"), width: 2, value },
      { label: "p99", stroke: css("--p99"), width: 2, value },
    ], [run.p50, run.p99], v => v >= 1000 ? v / 1000 + " s" : v + " ms", { least: Math.max(10, top(run, r => [r.p99])) });
  };

  const errors = (at, run) => {
    const bars = uPlot.paths.bars({ size: [0.9, 20] });
    return draw(at, run, [
      { label: "failed", stroke: css("--bad"), fill: css("--bad"), paths: bars, points: { show: false } },
      { label: "cut", stroke: css("--cut"), width: 2 },
    ], [run.errors, run.cut], v => v, { least: Math.max(4, top(run, r => [r.errors, r.cut])) });
  };

  // Stacked traffic shares by region.
  const shares = (at, run) => {
    const stacked = [];
    for (const share of run.shares) {
      const below = stacked[stacked.length - 1];
      stacked.push(share.map((v, i) => v == null ? null : v + (below ? below[i] : 0)));
    }
    const series = run.regions.map((name, i) => ({
      label: name, stroke: region(i), fill: region(i) + "b0", width: 1,
      value: (_u, _v, _s, at) => at == null || run.shares[i][at] == null ? "-" : run.shares[i][at].toFixed(0) + " %",
    }));
    const bands = run.regions.slice(1).map((_, i) => ({ series: [i + 2, i + 1] }));
    return draw(at, run, series, stacked, v => v + " %", { least: 95, options: { bands } });
  };

  // Heat map with one row per region: colour deepens with load and turns red on overload.
  const heat = (at, run) => {
    const canvas = document.createElement("canvas"), row = 22, wide = at.clientWidth, ratio = devicePixelRatio || 1;
    canvas.width = wide * ratio;
    canvas.height = row * run.regions.length * ratio;
    canvas.className = "heat";
    canvas.style.height = row * run.regions.length + "px";
    at.append(canvas);
    const ctx = canvas.getContext("2d");
    ctx.scale(ratio, ratio);
    const cell = (wide - axisSize - right) / run.second.length;
    run.full.forEach((list, r) => {
      list.forEach((v, i) => {
        if (v != null) {
          ctx.globalAlpha = v > 1.1 ? 1 : Math.min(v, 1) * 0.85;
          ctx.fillStyle = css(v > 1.1 ? "--bad" : "--p50");
          ctx.fillRect(axisSize + i * cell, r * row, cell + 0.5, row - 2);
        }
      });
      ctx.globalAlpha = 1;
      ctx.fillStyle = css("--soft");
      ctx.font = "11px system-ui, sans-serif";
      ctx.fillText(run.regions[r], 0, r * row + row / 2 + 3, axisSize - 6);
    });
    return () => canvas.remove();
  };

  const kinds = { ttft, errors, shares, heat };
  let drawn = [];
  const all = () => {
    drawn.forEach(clear => clear());
    drawn = [];
    for (const at of document.querySelectorAll(".chart")) {
      drawn.push(kinds[at.dataset.kind](at, runs[at.dataset.run]));
    }
  };
  let width = 0;
  const resized = () => {
    if (width !== document.body.clientWidth) {
      width = document.body.clientWidth;
      all();
    }
  };
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", all);
  addEventListener("resize", resized);
  resized();
})();
