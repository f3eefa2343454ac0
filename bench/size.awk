# Sums up the turns of each call, and prints its cost beside that on the small store.
{
    row = $1 SUBSEP $2 SUBSEP $3
    if (!(row in seen)) seen[rows[++count] = row]
    turns[row, $4]++
    calls[row, $4] += $5
    seconds[row, $4] += $6
    p50[row, $4] += $7
    p99[row, $4] += $8
    ticks[row, $4] += $9
    reads[row, $4] += $10
}
function cost(row, store) { return ticks[row, store] * 10000 / calls[row, store] }
END {
    printf "%9s  %-7s  %-14s %9s %8s %8s %10s %8s %12s %6s\n",
        "keys", "cached", "call", "a second", "p50 ms", "p99 ms", "file reads", "cpu us", "at " small, "ratio"
    for (i = 1; i <= count; i++) {
        row = rows[i]
        split(row, name, SUBSEP)
        large = row SUBSEP "large"
        printf "%9d  %-7s  %-14s %9.0f %8.2f %8.2f %10.2f %8.1f %12.1f %6.2f\n",
            name[1], name[2], name[3], calls[large] / seconds[large], p50[large] / turns[large],
            p99[large] / turns[large], reads[large] / calls[large], cost(row, "large"), cost(row, "small"),
            cost(row, "large") / cost(row, "small")
    }
}
