# Appends rows to a file in each of two mounts, as rows.py does.
#
# The file `by-hand` applies to one start. With `real`, the operator has first loaded all confirmed rows. With `test`, the
# service writes a row that nobody needs.
files='/volume/rows /directory/rows'
use=$(cat /results/by-hand 2>/dev/null)
for file in $files; do
  [ "$use" != real ] || cat /results/confirmed >"$file"
  echo start >>"$file"
done
busybox sync /volume /directory
busybox rm -f /results/by-hand
[ "$use" != test ] || exec sleep 1000

for file in $files; do
  missing=$(busybox awk 'NR == FNR { has[$0]; next } !($0 in has) { n++ } END { print n + 0 }' "$file" /results/confirmed)
  [ "${missing:-0}" = 0 ] || echo "the service has started without $missing confirmed rows in $file" >/results/lost
done
while read -r row _ </proc/uptime; do
  for file in $files; do
    printf '\n%s\n' "$row" >>"$file" || exit
  done
  busybox sync $files && echo "$row" >>/results/confirmed
  sleep 0.1
done
