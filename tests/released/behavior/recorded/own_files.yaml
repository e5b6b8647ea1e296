# $ payout Dec --period 2026-12 --paypal dec.csv --config treasurer.yaml
pay with the treasurer's file:
  exit: 0
  dec.csv:
  - pia@example.org,"350,25",EUR,Dec-EAD3A4652C53ABA4,Payout Dec for 2026-12,PAYPAL

# $ SUPER_NODE_PAYOUTS__POOL=1000 payout Jan --period 2027-01 --sepa jan.xml
pay with a repeated variable:
  exit: 2

# $ get /api/v1/public
read the public data:
  exit: 0
  services:
  - name='a'
  - name='p'

# $ backup data/all.backup
back up:
  exit: 0

# $ restore data/all.backup
restore:
  exit: 0

# $ get /api/v1/public
read it from the private node:
  exit: 404
