start_cluster
echo not-a-real-secret | octeliumctl create secret company-sso --file -
octeliumctl create group staff
