# $ payout Dec --period 2026-12 --paypal dec.csv --config treasurer.yaml
pay with the treasurer's file:
  exit: 0
  dec.csv:
  - pia@example.org,350.25,EUR,Dec-EAD3A4652C53ABA4,Payout Dec for 2026-12,PAYPAL

# $ SUPER_NODE_PAYOUTS__POOL=1000 payout Jan --period 2027-01 --sepa jan.xml
pay with a repeated variable:
  exit: 0
  jan.xml:
  - '2027-02-02'
  - DE89370400440532013000
  - Jan-3A43A31B1AFCDF0B 350.25 Ann DE02120300000000202051 Payout Jan for 2027-01
  - sha256 508a75bb5b0323e9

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
