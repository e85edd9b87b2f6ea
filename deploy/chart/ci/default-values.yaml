# One replica with a volume and generated certificates.
{}
