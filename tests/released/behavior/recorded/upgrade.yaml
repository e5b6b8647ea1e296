# $ fleet apply fleet.csv --json
apply the unchanged sheet:
  exit: 0
  changes: []

# $ fleet apply dashes.csv --json
apply the unchanged dashes:
  exit: 0
  changes: []

# $ fleet apply fleet.csv --json
apply the longer sheet:
  exit: 0
  changes:
  - kind='follower' id='n'

# $ fleet export
export the fleet:
  exit: 0
  text:
  - name,url,owner,email,account,account holder,owner town,owner country,weight,id,group,status,text,within,cert,method,body,header,json,fresh,redirects,send,peers,age,connect,pin,insecure
  - a,https://127.0.0.1/a,Ann,,DE02120300000000202051,Accounts dept.,Bonn,DE,1,a,,,,,,,,,,,,,,,'127.0.0.2:22,,yes
  - b,https://127.0.0.1/b,Bob,,NL91ABNA0417164300,,,,1,b,,,,,,,,,,$.height 5,,,uplink,,,abababababababababababababababababababababababababababababababab,
  - p,https://127.0.0.1/p,Pia,,pia@example.org,,,,1,p,,,,,,,,,,$.height 5,,,uplink,about 2160h,,,
  - x,http://127.0.0.1/x,,,,,,,1,x,,,,,,,,,,,,,,,'127.0.0.2:22,,
  - y,http://127.0.0.1/y,,,,,,,1,y,,,,,,,,,,,,,,,,,
  - n,https://127.0.0.1/n,Ann,,DE02120300000000202051,Accounts dept.,Bonn,DE,1,n,,,,,,,,,,,,,,,'127.0.0.3:22,,yes

# $ fleet apply twins.csv --dry-run
use a name twice:
  exit: 2

# $ verify dec/payout.json
verify the old record:
  exit: 0

# $ verify old.backup
verify the old backup:
  exit: 0

# $ payout Dec --paypal dec.csv
export the other format:
  exit: 0
  dec.csv:
  - pia@example.org,200.00,EUR,Dec-EAD3A4652C53ABA4,Payout Dec for 2026-12,PAYPAL

# $ payout Dec --paid --json
mark December:
  exit: 0
  state: paid

# $ money payments --json
list the payments:
  exit: 0
  payments:
  - owner='Ann' amount='200.00' state='paid'
  - owner='Bob' amount='200.00' state='paid'
  - owner='Pia' amount='200.00' state='paid'

# $ payout Dec --period 2026-12 --sepa dec.xml
repeat the old export:
  exit: 1

# $ payout Jan --period 2027-01 --sepa jan.xml --json
pay January:
  exit: 0
  total: '664.84'
  carried_in: '400.00'
  owners:
  - owner='Ann' amount='329.72' carried='0.00'
  - owner='Bob' amount='167.56' carried='0.00'
  - owner='Pia' amount='167.56' carried='0.00'
  - owner='service:x' amount='0.00' carried='367.56'
  - owner='service:y' amount='0.00' carried='367.56'
  jan.xml:
  - '2027-02-02'
  - DE89370400440532013000
  - Jan-3A43A31B1AFCDF0B 329.72 Accounts dept. Bonn DE DE02120300000000202051 Payout Jan for 2027-01
  - Jan-E1AC7D61548E59A9 167.56 Bob NL91ABNA0417164300 Payout Jan for 2027-01
  - sha256 10022c7541c5a4b2
