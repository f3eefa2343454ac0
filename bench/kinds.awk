# The table of bench/kinds.sh, from a line for each round of each kind of work: its title, and then the p99 and the
# operations a processor second, of the other cluster and of this one. All means are geometric.

!($1 in rounds) { titles[++kinds] = $1 }

{
    rounds[$1]++
    for (field = 2; field <= 5; field++) logs[$1, field] += log($field)
    squares[$1, 2] += log($4 / $2) ^ 2
    squares[$1, 3] += log($5 / $3) ^ 2
}

function mean(kind, field) { return exp(logs[kind, field] / rounds[kind]) }

# Student's t for an interval of 95 %.
function student(degrees, table) {
    split("12.71 4.30 3.18 2.78 2.57 2.45 2.36 2.31 2.26 2.23", table, " ")
    return degrees in table ? table[degrees] : 1.96 + 2.7 / degrees
}

# This cluster's figure over the other's, to the `power`, with its interval.
function share(kind, field, power, count, centre, variance, half) {
    count = rounds[kind]
    centre = (logs[kind, field + 2] - logs[kind, field]) / count
    if (count < 2) return sprintf("%.3f", exp(power * centre))
    variance = (squares[kind, field] - count * centre ^ 2) / (count - 1)
    half = student(count - 1) * sqrt((variance > 0 ? variance : 0) / count)
    centre *= power
    return sprintf("%.3f (%.2f to %.2f)", exp(centre), exp(centre - half), exp(centre + half))
}

END {
    printf "\n%-44s %-40s %s\n", title, "  server CPU, microseconds", " p99, ms"
    printf "%-44s %8s %8s  %-21s %7s %7s  %s\n", "work", other, "this", "share (95 %)", other, "this", "share (95 %)"
    for (row = 1; row <= kinds; row++) {
        kind = titles[row]
        printf "%-44s %8.1f %8.1f  %-21s", kind, 1e6 / mean(kind, 3), 1e6 / mean(kind, 5), share(kind, 3, -1)
        printf " %7.1f %7.1f  %s\n", mean(kind, 2), mean(kind, 4), share(kind, 2, 1)
    }
}
