"""Turns measurements into Markdown tables, JSON and an SVG chart."""

import html
import json
import statistics
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from bench_servers import BASELINE, Server

CHARTED = {"redis": "Valkey 9 or Redis 8, whichever is better", "kafka": "Kafka 4", "amqp": "RabbitMQ 4"}
SATURATED = 0.85  # of the available CPU time


class Sample(NamedTuple):
    cost: float  # server CPU in microseconds per operation, or bytes per key
    rate: float = 0  # operations per second; 0: not measured
    jit_cost: float = 0  # CPU of JIT compilers per operation, which `cost` excludes

    def core_share(self) -> float:
        return (self.cost + self.jit_cost) * self.rate / 1e6


class Row(NamedTuple):
    title: str
    samples: dict[str, Sample]  # by server name, GoMsg first


def medians(samples: Iterable[Sample]) -> Sample:
    return Sample(*map(statistics.median, zip(*samples, strict=True)))


def measure_row(title: str, servers: Sequence[Server], rounds: int, measure: Callable[[Server], Sample]) -> Row:
    """The servers take turns, so that a change in the machine's speed affects them all."""
    results = [[measure(server) for server in servers] for _ in range(rounds)]
    return Row(title, {server.name: medians(result[i] for result in results) for i, server in enumerate(servers)})


def titled(title: str, nodes: int) -> str:
    return title if nodes == 1 else f"{nodes} nodes: {title}"


def figure(value: float) -> str:
    return f"{float(f'{value:.3g}'):,.0f}" if value >= 100 else f"{value:.3g}"


def print_row(cells: dict[str, str], heading: str | None) -> None:
    """A heading starts a new table."""
    if heading:
        print(f"\n## {heading}\n\n| {' | '.join(cells)} |\n{'|---' * len(cells)}|")
    print(f"| {' | '.join(cells.values())} |", flush=True)


def write_table(folder: Path, suite: str, rows: Iterable[Row]) -> None:
    results: list[dict[str, object]] = []
    for title, samples in rows:
        ours, *peers = (sample for name, sample in samples.items() if name != BASELINE)
        ratio = ours.cost / min(peer.cost for peer in peers)
        cells = {"workload": title} | {name: figure(sample.cost) for name, sample in samples.items()}
        cells["ratio"] = f"**{ratio:.2f}**" if ratio > 1 else f"{ratio:.2f}"
        if BASELINE in samples:
            cells["ratio to baseline"] = f"{ours.cost / samples[BASELINE].cost:.2f}"
        if ours.rate:
            rate_ratio = ours.rate / max(peer.rate for peer in peers)
            cells["GoMsg, per second"] = figure(ours.rate)
            cells["rate ratio"] = f"**{rate_ratio:.2f}**" if rate_ratio < 1 else f"{rate_ratio:.2f}"
            cells["short of CPU"] = ", ".join(name for name, s in samples.items() if s.core_share() >= SATURATED)
        print_row(cells, None if results else suite)
        results.append({"title": title, "ratio": ratio, "samples": samples})
    (folder / f"{suite}.json").write_text(json.dumps(results, indent=1))


def write_chart(folder: Path) -> None:
    """One bar per row of the latest results."""
    left, unit, line, longest = 300, 230, 17, 1.7
    parts = ['<text x="10" y="22" font-size="15">Server CPU time per operation, GoMsg ÷ peer (lower is better)</text>']
    y = 28
    for suite, heading in CHARTED.items():
        path = folder / f"{suite}.json"
        if not path.exists():
            continue
        y += 26
        parts.append(f'<text x="10" y="{y}" font-weight="bold">{heading}</text>')
        for row in json.loads(path.read_text()):
            y += line
            width, color = round(min(row["ratio"], longest) * unit), "#c2571a" if row["ratio"] > 1 else "#2b6cb0"
            parts.append(
                f'<text x="{left - 44}" y="{y}" text-anchor="end">{html.escape(row["title"])}</text>'
                f'<text x="{left - 6}" y="{y}" text-anchor="end">{row["ratio"]:.2f}</text>'
                f'<rect x="{left}" y="{y - 10}" width="{width}" height="12" fill="{color}"/>'
            )
    parts.append(f'<path d="M{left + unit} 56V{y + 8}" stroke="black" stroke-dasharray="3"/>')
    parts.append(f'<text x="{left + unit}" y="50" text-anchor="middle">peer = 1</text>')
    (folder / "performance.svg").write_text(
        f'<svg xmlns="http://www.w3.org/2000/svg" width="700" height="{y + 16}" font-family="sans-serif" '
        'font-size="12">\n<rect width="100%" height="100%" fill="white"/>\n' + "\n".join(parts) + "\n</svg>\n"
    )
