"""The measurements. Each public function is a row of `benchmark.table`."""
