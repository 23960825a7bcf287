"""Measures one row on a new cluster, and writes result.json. `table.py` starts this in namespaces of its own.

    run_row.py ROW FOLDER REPEATS IDLE_SECONDS
"""

import json
import sys
from dataclasses import asdict
from pathlib import Path

import measurements
import rows
from gray_cluster import GrayCluster


def main() -> None:
    name, folder, repeats, idle_seconds = sys.argv[1:]
    row = rows.BY_NAME[name]
    measurements.raise_open_files_limit()
    cluster = GrayCluster(folder, row.settings)
    result = row.measure(cluster, measurements.Effort(int(repeats), float(idle_seconds)))
    if any(process.exit_status() is not None for process in cluster.controllers.values()):
        result = measurements.Result(f"{result.text}; a controller has exited", None)
    Path(folder, "result.json").write_text(json.dumps(asdict(result)))


if __name__ == "__main__":
    main()
